package compat

import (
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	unknownTopic = 3
	invalidTopic = 17
)

// Names that no topic has: some could be a topic's, some never.
var (
	possibleNames = []string{"unknown", strings.Repeat("x", 249), "__share_group_state"}
	invalidNames  = []string{".", "..", "a b", "a/b", "ä", strings.Repeat("x", 250)}
)

// answersToNames are the error codes with which each API answers a topic that does not exist, and a name that no topic can have.
// What is not listed here answers UNKNOWN_TOPIC_OR_PARTITION to both.
var answersToNames = map[string][2]int16{
	"Metadata":                   {unknownTopic, invalidTopic},
	"CreateTopics":               {0, invalidTopic},
	"DescribeConfigs":            {unknownTopic, invalidTopic},
	"AlterConfigs":               {unknownTopic, invalidTopic},
	"IncrementalAlterConfigs":    {unknownTopic, invalidTopic},
	"DescribeLogDirs":            {0, 0},
	"ListPartitionReassignments": {0, 0},
	"DescribeProducers":          {unknownTopic, invalidTopic},
	"DescribeTopicPartitions":    {unknownTopic, invalidTopic},
}

// TestTopicNameValidationMatchesKafka sends nonexistent topics to every API that takes a topic name.
func TestTopicNameValidationMatchesKafka(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	w := openWire(t, b.addr)
	for valid, names := range [][]string{possibleNames, invalidNames} {
		for _, name := range names {
			for _, req := range requestsNaming(name, b.dir) {
				api := kmsg.NameForKey(req.Key())
				want := int16(unknownTopic)
				if special, ok := answersToNames[api]; ok {
					want = special[valid]
				}
				if api == "AlterReplicaLogDirs" && len(name) >= 249 {
					want = invalidTopic // its directory would have too long a name while it moves
				}
				codes := append(errorCodes(reflect.ValueOf(w.must(t, req)).Elem()), 0)
				if codes[0] != want {
					t.Errorf("%s of %.20q (%d bytes): code %d, want %d", api, name, len(name), codes[0], want)
				}
			}
		}
	}
}

// requestsNaming has a request for every API that takes a topic's name.
func requestsNaming(topic, dir string) []kmsg.Request {
	produce := kmsg.NewPtrProduceRequest()
	produce.Version, produce.Acks, produce.TimeoutMillis = 9, 1, 5000
	produce.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: recordBatch([]byte("a"))}}}}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.SessionEpoch, fetch.MaxBytes, fetch.ReplicaState = 12, -1, 1000, kmsg.NewFetchRequestReplicaState()
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}}}}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Version, list.ReplicaID = 6, -1
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}}}
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version, metadata.Topics = 9, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version, create.TimeoutMillis, create.ValidateOnly = 6, 10_000, true
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.Version, remove.TimeoutMillis, remove.TopicNames = 5, 10_000, []string{topic}
	records := kmsg.NewPtrDeleteRecordsRequest()
	records.Version, records.TimeoutMillis = 2, 10_000
	records.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}}
	epoch := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epoch.Version, epoch.ReplicaID = 4, -1
	epoch.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}
	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.Version, describe.Resources = 4, []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	value := "1000000"
	alter := kmsg.NewPtrAlterConfigsRequest()
	alter.Version, alter.Resources = 2, []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &value}}}}
	change := kmsg.NewPtrIncrementalAlterConfigsRequest()
	change.Version, change.Resources = 1, []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &value}}}}
	move := kmsg.NewPtrAlterReplicaLogDirsRequest()
	move.Version, move.Dirs = 2, []kmsg.AlterReplicaLogDirsRequestDir{{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{0}}}}}
	dirs := kmsg.NewPtrDescribeLogDirsRequest()
	dirs.Version, dirs.Topics = 4, []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.Version, grow.TimeoutMillis, grow.ValidateOnly = 3, 10_000, true
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 100}}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version, elect.TimeoutMillis, elect.Topics = 2, 10_000, []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	reassign.TimeoutMillis = 10_000
	reassign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}
	reassignments := kmsg.NewPtrListPartitionReassignmentsRequest()
	reassignments.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	producers := kmsg.NewPtrDescribeProducersRequest()
	producers.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	partitions := kmsg.NewPtrDescribeTopicPartitionsRequest()
	partitions.ResponsePartitionLimit, partitions.Topics = 10, []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}
	return []kmsg.Request{produce, fetch, list, metadata, create, remove, records, epoch, describe, alter, change, move, dirs, grow, elect,
		reassign, reassignments, producers, partitions}
}

func errorCodes(v reflect.Value) []int16 {
	var codes []int16
	switch v.Kind() {
	case reflect.Struct:
		if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
			codes = append(codes, int16(code.Int()))
		}
		for i := range v.NumField() {
			codes = append(codes, errorCodes(v.Field(i))...)
		}
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, errorCodes(v.Index(i))...)
		}
	}
	return codes
}
