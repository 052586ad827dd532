package ui

import (
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// topicProducers shows the producer state on the leaders of a topic's partitions.
func topicProducers(v *visit) error {
	name, partition := v.topic(), v.get("partition")
	if _, err := v.describeTopic(name); err != nil {
		return err
	}
	request, selection := &v1.ListProducersRequest{Topic: name}, name
	v.add("").Form = &form{To: topicPage(name, "/producers"), Button: "Apply", Fields: []field{
		{Name: "partition", Label: "Partition", Kind: "number", Class: "short", Value: partition, Hint: "all"},
	}}
	if partition != "" {
		n, err := strconv.ParseInt(partition, 10, 32)
		if err != nil || n < 0 {
			return invalid("partition: %.40q is not a valid partition number", partition)
		}
		request.Partitions, selection = []int32{int32(n)}, name+":"+partition
	}
	v.Command, v.Curl = command("partition", "producers", positional(selection)), v.shell.curl("/v1/topics"+segment(name)+"/producers", "partitions", partition)
	found, err := invoke[*v1.ListProducersResponse](v, v1.TopicServiceListProducersProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{
		Head:  head("Partition#", "Producer ID#", "Epoch#", "Last sequence#", "Last timestamp", "Transaction start offset#"),
		Empty: "No active producers. Only idempotent and transactional producers are listed, until producer.id.expiration.ms after their last write.",
	}
	for _, p := range currentPage(v, list.Table, found.Producers) {
		open := optional(p.TransactionStart)
		if p.TransactionStart != nil {
			at := strconv.FormatInt(*p.TransactionStart, 10)
			open.To = buildURL(topicPage(name, ""), "partition", strconv.Itoa(int(p.Partition)), "from", at)
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			number(p.Partition), {Text: strconv.FormatInt(p.ProducerId, 10), Class: "number"}, number(p.ProducerEpoch), number(p.LastSequence), timestamp(p.LastTimestamp), open,
		})
	}
	return nil
}
