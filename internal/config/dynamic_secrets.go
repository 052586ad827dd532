package config

import (
	"maps"
	"slices"
	"strings"
)

// WithoutSecrets returns dynamic broker configs without passwords, keys and unknown properties, which may be secrets of a plugin. A key store
// or trust store whose password is removed is removed as a whole: the broker could not open it, but can fall back to its static one.
func WithoutSecrets(set map[string]string) map[string]string {
	kept := maps.Clone(set)
	for name := range set {
		if k, _, known := lookupDynamic(name); known && !k.Sensitive {
			continue
		}
		delete(kept, name)
		if store := storeOf(name); store != "" {
			maps.DeleteFunc(kept, func(other, _ string) bool { return storeOf(other) == store })
		}
	}
	return kept
}

// storeOf returns a name that all properties of one key store or trust store share, or "" for other properties.
func storeOf(name string) string {
	name = strings.Replace(name, "ssl.key.password", "ssl.keystore.password", 1)
	for _, store := range []string{"ssl.keystore.", "ssl.truststore."} {
		if listener, _, ok := strings.Cut(name, store); ok {
			return listener + store
		}
	}
	return ""
}

// readFromMetadata reports whether a dynamic config is read straight from the metadata, where references are unresolved.
func readFromMetadata(k *Key) bool {
	return k.Meaning == Own || slices.ContainsFunc(throttles, func(t Key) bool { return t.Name == k.Name }) ||
		slices.Contains([]string{"min.insync.replicas", "unclean.leader.election.enable", "cordoned.log.dirs"}, k.Name)
}

// resolveDynamic replaces the references in a dynamic config, using the providers of the static configuration (KIP-421).
func resolveDynamic(c *Config, k *Key, name, text string) setting {
	s := setting{key: name, text: text}
	s.resolve(k, c.providers)
	return s
}

// CheckStoredDynamic returns an error if a listener would start with less protection than its dynamic configs specify: a reference has no
// value, or a protective setting that was imported from Kafka is unsupported.
func CheckStoredDynamic(c *Config) error {
	set := c.Dynamic().Broker
	for _, name := range slices.Sorted(maps.Keys(set)) {
		k, ok := ofListener(name)
		if !ok || isIgnored(c.List(ignoreProperty), name) {
			continue
		}
		s := resolveDynamic(c, k, name, set[name])
		s.source = "dynamic broker config"
		if s.missing {
			return &Error{Key: name, Value: s.written, Reason: s.unresolved, Source: s.source}
		}
		if err := checkProtective(s); err != nil {
			return err
		}
	}
	return nil
}
