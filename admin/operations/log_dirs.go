package operations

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

// replicaReport is a replica as its broker reports it. written is the end of its log, flushed the end of the part that survives a power
// failure. Both are nil on Apache Kafka, which does not report them.
type replicaReport struct {
	topicPartition
	broker           int32
	dir              string
	size, lag        int64
	future           bool
	written, flushed *int64
}

// fetchReplicas queries brokers concurrently for their replicas, of all topics if partitions is nil (DescribeLogDirs, key 35). It does not
// retry, so that a dead broker causes no delay. failures has the error of each broker whose request failed.
func fetchReplicas(ctx context.Context, client *kgo.Client, brokers []int32,
	partitions []topicPartition) (reports []replicaReport, failures map[int32]error) {
	results, failures := queryEachBroker(brokers,
		func(id int32) ([]replicaReport, error) { return fetchBrokerReplicas(ctx, client, id, partitions) })
	for _, list := range results {
		reports = append(reports, list...)
	}
	slices.SortFunc(reports, func(a, b replicaReport) int {
		return cmp.Or(comparePartitions(a.topicPartition, b.topicPartition), cmp.Compare(a.broker, b.broker), cmp.Compare(a.dir, b.dir))
	})
	return reports, failures
}

// queryEachBroker calls query for each broker concurrently. failures has the error of each broker that failed, fully or in part.
func queryEachBroker[T any](brokers []int32, query func(id int32) (T, error)) (results map[int32]T, failures map[int32]error) {
	results, failures = map[int32]T{}, map[int32]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range brokers {
		wg.Go(func() {
			result, err := query(id)
			mu.Lock()
			defer mu.Unlock()
			if results[id] = result; err != nil {
				failures[id] = err
			}
		})
	}
	wg.Wait()
	return results, failures
}

func fetchBrokerReplicas(ctx context.Context, client *kgo.Client, broker int32, partitions []topicPartition) ([]replicaReport, error) {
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
	response, err := client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := response.(*kmsg.DescribeLogDirsResponse)
	err = kafkaError(resp.ErrorCode, nil)
	var list []replicaReport
	for _, d := range resp.Dirs {
		if failed := kafkaError(d.ErrorCode, nil); failed != nil && err == nil {
			err = fmt.Errorf("%s: %w", d.Dir, failed)
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				r := replicaReport{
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

// fetchBrokerSize returns the total size of a broker's replicas. Apache Kafka does not support TagDirSize, so there it sums the replica
// sizes.
func fetchBrokerSize(ctx context.Context, client *kgo.Client, broker int32) (sum int64, err error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
	req.UnknownTags.Set(kafkaproto.TagDirSize, nil)
	response, err := client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return 0, err
	}
	resp := response.(*kmsg.DescribeLogDirsResponse)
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
	reports, err := fetchBrokerReplicas(ctx, client, broker, nil)
	sum = 0
	for _, r := range reports {
		sum += r.size
	}
	return sum, err
}

func (r *replicaReport) addEnds(tags kmsg.Tags) {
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

// brokerSupportsAPI reports whether one broker supports an API. clusterSupportsAPI queries all brokers and waits forevery response.
func brokerSupportsAPI(ctx context.Context, client *kgo.Client, broker int32, key int16) bool {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "streambus", "cli" // an empty one is invalid
	response, err := client.Broker(int(broker)).Request(ctx, req)
	return err == nil && slices.ContainsFunc(response.(*kmsg.ApiVersionsResponse).ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == key
	})
}
