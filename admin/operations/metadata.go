package operations

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topics are all topics that a user may describe, sorted by name, with their partitions, sorted by number. A yielded topic is valid only
// until the next one, except for its name, replicas and in-sync replicas, which may be retained. The caller must not modify any of it.
type Topics = iter.Seq[*kmsg.MetadataResponseTopic]

// allTopics returns the topics that the target knows, or fetches them (Metadata, key 3).
func (t Target) allTopics(ctx context.Context, client *kgo.Client) (Topics, error) {
	if known := t.known(ctx); known != nil {
		return known, nil
	}
	meta, err := firstMetadata(ctx, client, kmsg.NewPtrMetadataRequest())
	if err != nil { // the brokers may still be starting; this request retries
		meta, err = kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	}
	if err == nil {
		err = kerr.ErrorForCode(meta.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	return sortedTopics(meta.Topics), nil
}

// metadata fetches the brokers, and all topics if the target doesn't know them.
func (t Target) metadata(ctx context.Context, client *kgo.Client) (*kmsg.MetadataResponse, Topics, error) {
	req, known := kmsg.NewPtrMetadataRequest(), t.known(ctx)
	if known != nil {
		req.Topics = []kmsg.MetadataRequestTopic{} // none
	}
	meta, err := firstMetadata(ctx, client, req)
	if err != nil || known != nil {
		return meta, known, err
	}
	return meta, sortedTopics(meta.Topics), nil
}

func (t Target) known(ctx context.Context) Topics {
	if t.Topics == nil {
		return nil
	}
	return t.Topics(ctx)
}

func sortedTopics(list []kmsg.MetadataResponseTopic) Topics {
	slices.SortFunc(list, func(a, b kmsg.MetadataResponseTopic) int { return cmp.Compare(value(a.Topic), value(b.Topic)) })
	for i := range list {
		slices.SortFunc(list[i].Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
	}
	return func(yield func(*kmsg.MetadataResponseTopic) bool) {
		for i := range list {
			if !yield(&list[i]) {
				return
			}
		}
	}
}

// firstMetadata queries all bootstrap addresses concurrently and returns the first successful response. A kgo client would choose one
// address and wait for it, even if that broker is dead.
func firstMetadata(ctx context.Context, client *kgo.Client, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	type result struct {
		response kmsg.Response
		err      error
	}
	seeds := client.SeedBrokers()
	results := make(chan result, len(seeds))
	for _, seed := range seeds {
		own := *req // a client sets the version
		go func() {
			response, err := seed.Request(ctx, &own)
			results <- result{response, err}
		}()
	}
	var errs []error
	for range seeds {
		a := <-results
		if a.err == nil {
			a.err = kerr.ErrorForCode(a.response.(*kmsg.MetadataResponse).ErrorCode) // a controller listener returns an error without topics
		}
		if a.err == nil {
			return a.response.(*kmsg.MetadataResponse), nil
		}
		errs = append(errs, a.err)
	}
	return nil, errors.Join(errs...)
}
