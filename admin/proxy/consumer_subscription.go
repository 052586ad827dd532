package proxy

import (
	"net/http"
	"slices"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/internal/text/regex"
)

type subscriptionBody struct {
	Topics  []string `json:"topics"`
	Pattern string   `json:"topic_pattern"`
}

func (b *subscriptionBody) empty() bool { return len(b.Topics) == 0 && b.Pattern == "" }

func (b *subscriptionBody) check() error {
	switch {
	case b.Topics == nil && b.Pattern == "":
		return unprocessable("topics or topic_pattern is required")
	case len(b.Topics) > 0 && b.Pattern != "":
		return unprocessable("topics and topic_pattern are mutually exclusive")
	case slices.Contains(b.Topics, ""):
		return unprocessable("topics has an empty name")
	}
	if err := checkLength("topic_pattern", b.Pattern, maxNameBytes); err != nil {
		return err
	}
	if _, err := regex.Names.Check(b.Pattern); err != nil { // kgo compiles it without limits
		return unprocessable("topic_pattern: %v", err)
	}
	return checkList(len(b.Topics), func(i int) string { return b.Topics[i] })
}

// subscribe replaces the subscription. As with the Java consumer, an empty list ends it, and a repetition changes nothing.
func (c *consumer) subscribe(r *http.Request) (any, error) {
	var body subscriptionBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	body.Topics = slices.Compact(slices.Sorted(slices.Values(body.Topics)))
	if s := c.reading; s != nil && !body.empty() {
		if s.subscription.empty() {
			return nil, errMixedModes
		}
		if s.subscription.Pattern == body.Pattern && slices.Equal(s.subscription.Topics, body.Topics) {
			return nil, nil
		}
	}
	if err := c.finish(r.Context()); err != nil || body.empty() {
		return nil, err
	}
	o := delivery.ConsumerOptions{Topics: body.Topics}
	if body.Pattern != "" {
		o = delivery.ConsumerOptions{Topics: []string{"^(?:" + body.Pattern + ")$"}, Regex: true}
	}
	if err := c.start(r.Context(), len(o.Topics), o); err != nil {
		return nil, err
	}
	c.reading.subscription = body
	return nil, nil
}

func (c *consumer) unsubscribe(r *http.Request) (any, error) { return nil, c.finish(r.Context()) }

// subscription returns the subscribed topics, or for a pattern those with assigned partitions.
func (c *consumer) subscription(*http.Request) (any, error) {
	topics := []string{}
	if s := c.reading; s != nil {
		topics = append(topics, s.subscription.Topics...)
		if s.subscription.Pattern != "" {
			for _, p := range s.Assignment() {
				topics = append(topics, p.Topic)
			}
		}
	}
	return map[string]any{"topics": slices.Compact(topics)}, nil
}

// assign replaces the assignment. All partitions start at the group's offsets.
func (c *consumer) assign(r *http.Request) (any, error) {
	var body partitionsBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	if c.reading != nil && !c.reading.subscription.empty() {
		return nil, errMixedModes
	}
	partitions := body.distinct()
	if err := c.finish(r.Context()); err != nil || len(partitions) == 0 {
		return nil, err
	}
	if _, err := c.fetchCommitted(r.Context(), partitions); err != nil { // reports missing permissions now
		return nil, err
	}
	from := make(map[delivery.TopicPartition]int64, len(partitions))
	for _, p := range partitions {
		from[p] = delivery.FromGroup
	}
	return nil, c.start(r.Context(), len(from), delivery.ConsumerOptions{Partitions: from})
}

func (c *consumer) assignments(*http.Request) (any, error) {
	type assigned struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
	}
	list := []assigned{}
	if c.reading != nil {
		for _, p := range c.reading.Assignment() {
			list = append(list, assigned(p))
		}
	}
	return map[string]any{"partitions": list}, nil
}
