package proxy

import "github.com/streambus/streambus/admin/internal/budget"

// Limits on the state of a consumer instance. They are documented in docs/limits.md.
const (
	maxNameBytes  = 1024 // of a group, an instance or a pattern
	maxTopics     = 1000 // of a subscription or a list of partitions
	maxFetchBytes = 512 << 10

	// Each subscribed topic and assigned partition takes a few kilobytes in the consumer's client.
	maxSubscribed = 2 * budget.MaxListLength // of all consumers
)

// checkedBody is a request body with required fields, or with limits beyond its size. readBody checks them.
type checkedBody interface{ check() error }

func checkLength(what, name string, limit int) error {
	if len(name) > limit {
		return unprocessable("%s %.40q is longer than %d bytes", what, name, limit)
	}
	return nil
}

// checkList checks a list of n elements that each name a topic.
func checkList(n int, topic func(i int) string) error {
	if n > budget.MaxListLength {
		return unprocessable("the list has more than %d elements", budget.MaxListLength)
	}
	topics := map[string]bool{}
	for i := range n {
		if err := checkLength("topic", topic(i), budget.MaxTopicBytes); err != nil {
			return err
		}
		if topics[topic(i)] = true; len(topics) > maxTopics {
			return unprocessable("the list has more than %d topics", maxTopics)
		}
	}
	return nil
}
