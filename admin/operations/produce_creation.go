package operations

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/text/spelling"
)

// creationWatch warns when producing creates a topic, whose name may be mistyped. No response reports a creation, so it looks each topic up
// before its first record. A nil creationWatch does nothing.
type creationWatch struct {
	target   Target
	checked  map[string]bool // used only by beforeSend
	warnings sync.Map        // by topic that did not exist
}

// newCreationWatch returns nil if the target cannot warn.
func newCreationWatch(t Target) *creationWatch {
	if t.diagnosis == nil || t.diagnosis.Warn == nil {
		return nil
	}
	return &creationWatch{target: t, checked: map[string]bool{}}
}

func (w *creationWatch) beforeSend(ctx context.Context, client *kgo.Client, topic string) {
	if w == nil || topic == "" || w.checked[topic] {
		return
	}
	w.checked[topic] = true
	if !isTopicMissing(ctx, client, topic) {
		return
	}
	text := fmt.Sprintf("topic %q did not exist, and was created with the broker's defaults", topic)
	existing := w.target.diagnosis.existingTopics(w.target)
	if slices.Contains(existing, topic) {
		return
	}
	if near := spelling.Nearest(topic, slices.Values(existing)); near != "" {
		text += fmt.Sprintf("; did you mean %q?", near)
	}
	w.warnings.Store(topic, text)
}

// stored must be called when a topic has accepted a record.
func (w *creationWatch) stored(topic string) {
	if w == nil {
		return
	}
	if text, missing := w.warnings.Load(topic); missing {
		w.target.diagnosis.warn("topic "+topic, text.(string))
	}
}

// isTopicMissing reports whether a bootstrap server lacks a topic, and no broker has it. One broker's answer is not enough, because it may
// not have applied a recent creation yet.
func isTopicMissing(ctx context.Context, client *kgo.Client, topic string) bool {
	ctx, cancel := context.WithTimeout(ctx, suggestionTimeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	lacks := func(resp *kmsg.MetadataResponse) bool {
		return len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code
	}
	first, err := firstMetadata(ctx, client, req)
	if err != nil || !lacks(first) {
		return false
	}
	brokers := client.DiscoveredBrokers()
	found := make(chan bool, len(brokers))
	for _, broker := range brokers {
		own := *req // a client sets the version
		go func() {
			resp, err := own.RequestWith(ctx, broker)
			found <- err == nil && !lacks(resp)
		}()
	}
	for range brokers {
		if <-found {
			return false
		}
	}
	return true
}
