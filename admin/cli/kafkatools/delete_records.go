package kafkatools

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func deleteRecordsTool() *tool {
	return &tool{
		name: "kafka-delete-records", class: "org.apache.kafka.tools.DeleteRecordsCommand", short: "delete the records before an offset",
		example: "--bootstrap-server 127.0.0.1:9092 --offset-json-file offsets.json",
		about:   "This tool helps to delete records of the given partitions down to the specified offset.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "offset-json-file", value: "file", text: `Required. {"partitions": [{"topic": "orders", "partition": 0, "offset": 42}]}. Offset -1 is the high watermark.`},
		},
		run: runDeleteRecords, fail: failTerse,
	}
}

// runDeleteRecords, unlike Kafka's tool, exits with 1 if a partition fails.
func runDeleteRecords(c *call) error {
	if err := c.require("bootstrap-server", "offset-json-file"); err != nil {
		return err
	}
	entries, err := c.readPartitions("offset-json-file", "Offset json file contains duplicate topic partitions")
	if err != nil {
		return err
	}
	for _, p := range sortedPartitions(entries) {
		if entries[p].Offset == nil {
			return operationFailed("Missing offset field for partition %v", p)
		}
	}
	return c.withAdmin("deleteRecords", func(a *admin) (err error) {
		fmt.Fprintln(c.Out, "Executing records delete operation")
		results := deleteRecords(a, entries)
		fmt.Fprintln(c.Out, "Records delete operation completed:")
		for _, p := range sortedPartitions(results) {
			if r := results[p]; r.err != nil {
				fmt.Fprintf(c.Out, "partition: %v\terror: %s\n", p, asJava(r.err).qualified())
				err = exit(1)
			} else {
				fmt.Fprintf(c.Out, "partition: %v\tlow_watermark: %d\n", p, r.offset)
			}
		}
		return err
	})
}

func deleteRecords(a *admin, entries map[topicPartition]jsonEntry) map[topicPartition]offsetResult {
	if len(entries) == 0 {
		return nil
	}
	results := map[topicPartition]offsetResult{}
	req := &kmsg.DeleteRecordsRequest{TimeoutMillis: a.timeoutMillis()}
	for topic, partitions := range byTopic(entries) {
		t := kmsg.DeleteRecordsRequestTopic{Topic: topic}
		for _, p := range partitions {
			results[topicPartition{topic, p}] = offsetResult{err: errNoResult}
			t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: *entries[topicPartition{topic, p}].Offset})
		}
		req.Topics = append(req.Topics, t)
	}
	for _, shard := range a.client.RequestSharded(a.ctx, req) {
		if shard.Err != nil {
			for _, t := range shard.Req.(*kmsg.DeleteRecordsRequest).Topics {
				for _, p := range t.Partitions {
					results[topicPartition{t.Topic, p.Partition}] = offsetResult{err: shard.Err}
				}
			}
			continue
		}
		for _, t := range shard.Resp.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range t.Partitions {
				results[topicPartition{t.Topic, p.Partition}] = offsetResult{p.LowWatermark, responseError(p.ErrorCode, nil)}
			}
		}
	}
	return results
}
