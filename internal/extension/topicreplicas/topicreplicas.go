// Package topicreplicas defines the messages about a topic's replication that Kafka's protocol cannot express. They travel as JSON in
// extension.DescribeReplication and extension.EndGrowth, to broker/topic_replicas.go. The package has no logic, so that both sides may
// import it.
package topicreplicas

// Description lists the topics that the client may describe, sorted by name.
type Description struct {
	Topics []Topic `json:"topics"`
}

// Topic describes the replication of one topic.
type Topic struct {
	Name string `json:"name"`
	// Growing is set if the number of replicas follows the number of brokers.
	Growing bool `json:"growing,omitempty"`
	// MinISR has the effective minimum ISR of each partition. It is empty unless the client may describe the topic's configs.
	MinISR []int `json:"minIsr,omitempty"`
}

// EndGrowth makes a topic keep its current number of replicas.
type EndGrowth struct {
	Topic string `json:"topic"`
}
