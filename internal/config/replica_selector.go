package config

const (
	replicaSelectorKey = "replica.selector.class"
	rackAwareSelector  = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
)

// ReadsByRack returns whether consumers are sent to a replica in their own rack (KIP-392).
func ReadsByRack(c *Config) bool { return c.String(replicaSelectorKey) == rackAwareSelector }

// selectorWarnings say why replica.selector.class has no effect. That does not stop a start: consumers still get all records.
func selectorWarnings(c *Config) []Warning {
	if c.String(replicaSelectorKey) == "" || ReadsByRack(c) {
		return nil
	}
	return []Warning{{Key: replicaSelectorKey, Text: "consumers read from leaders, because only Kafka's built-in selector is supported: " + rackAwareSelector}}
}
