package cli

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// heldReplica is a replica as its broker reports it. Written is the end of its log, Flushed the end of the part that survives a power
// cut. Both are nil on Apache Kafka, which does not report them.
type heldReplica struct {
	topicPartition
	broker           int32
	dir              string
	size, lag        int64
	future           bool
	written, flushed *int64
}

// heldBy asks all given brokers at once for their replicas, of all topics if partitions is nil (DescribeLogDirs, key 35). It does not
// retry, so that a dead broker costs no time. silent has the reason for each broker that did not answer.
func heldBy(ctx context.Context, client *kgo.Client, brokers []int32, partitions []topicPartition) (held []heldReplica, silent map[int32]error) {
	answers, silent := askEach(brokers, func(id int32) ([]heldReplica, error) { return heldByOne(ctx, client, id, partitions) })
	for _, list := range answers {
		held = append(held, list...)
	}
	slices.SortFunc(held, func(a, b heldReplica) int {
		return cmp.Or(comparePartitions(a.topicPartition, b.topicPartition), cmp.Compare(a.broker, b.broker), cmp.Compare(a.dir, b.dir))
	})
	return held, silent
}

// askEach asks brokers side by side. silent has the reason for each that did not answer, or not all of it.
func askEach[T any](brokers []int32, ask func(id int32) (T, error)) (answers map[int32]T, silent map[int32]error) {
	answers, silent = map[int32]T{}, map[int32]error{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, id := range brokers {
		asked.Go(func() {
			answer, err := ask(id)
			mu.Lock()
			defer mu.Unlock()
			if answers[id] = answer; err != nil {
				silent[id] = err
			}
		})
	}
	asked.Wait()
	return answers, silent
}

func heldByOne(ctx context.Context, client *kgo.Client, broker int32, partitions []topicPartition) ([]heldReplica, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	for _, p := range partitions {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic {
			t := kmsg.NewDescribeLogDirsRequestTopic()
			t.Topic = p.topic
			req.Topics = append(req.Topics, t)
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p.partition)
	}
	answer, err := client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.DescribeLogDirsResponse)
	err = kafkaError(resp.ErrorCode, nil)
	var list []heldReplica
	for _, d := range resp.Dirs {
		if failed := kafkaError(d.ErrorCode, nil); failed != nil && err == nil {
			err = fmt.Errorf("%s: %w", d.Dir, failed)
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				r := heldReplica{
					topicPartition: topicPartition{t.Topic, p.Partition}, broker: broker, dir: d.Dir,
					size: p.Size, lag: p.OffsetLag, future: p.IsFuture,
				}
				r.addEnds(p.UnknownTags)
				list = append(list, r)
			}
		}
	}
	return list, err
}

// bytesOf asks a broker how many bytes its replicas have. Apache Kafka does not know that question, so there the replicas are summed up.
func bytesOf(ctx context.Context, client *kgo.Client, broker int32) (sum int64, err error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
	req.UnknownTags.Set(kafkaproto.TagDirSize, nil)
	answer, err := client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return 0, err
	}
	resp := answer.(*kmsg.DescribeLogDirsResponse)
	if err = kafkaError(resp.ErrorCode, nil); err != nil {
		return 0, err
	}
	known := false
	for _, d := range resp.Dirs {
		size := kafkaproto.TaggedOffset(&d.UnknownTags, kafkaproto.TagDirSize)
		if failed := kafkaError(d.ErrorCode, nil); failed != nil && err == nil {
			err = fmt.Errorf("%s: %w", d.Dir, failed)
		} else if size >= 0 {
			known = true
			sum += int64(size)
		}
	}
	if known {
		return sum, err
	}
	held, err := heldByOne(ctx, client, broker, nil)
	sum = 0
	for _, r := range held {
		sum += r.size
	}
	return sum, err
}

func (r *heldReplica) addEnds(tags kmsg.Tags) {
	tags.Each(func(tag uint32, value []byte) {
		if len(value) != 8 {
			return
		}
		end := int64(binary.BigEndian.Uint64(value))
		switch tag {
		case kafkaproto.TagReplicaWritten:
			r.written = &end
		case kafkaproto.TagReplicaFlushed:
			r.flushed = &end
		}
	})
}

// servesOn asks one broker whether it serves an API. servesKey asks all brokers and waits for all answers.
func servesOn(ctx context.Context, client *kgo.Client, broker int32, key int16) bool {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "streambus", "cli" // an empty one is invalid
	answer, err := client.Broker(int(broker)).Request(ctx, req)
	return err == nil && slices.ContainsFunc(answer.(*kmsg.ApiVersionsResponse).ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == key
	})
}
