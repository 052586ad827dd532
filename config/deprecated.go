package config

// KnownDynamic reports whether Kafka's brokers recognize a property name that is set on a running broker.
//
// Deprecated: Use [Lookup] and [OfListener], or [HasDynamicEffect] to learn whether a change takes effect.
func KnownDynamic(name string) bool {
	_, listener, ok := lookupDynamic(name)
	return ok || listener
}
