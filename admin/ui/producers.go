package ui

import (
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// topicProducers shows the producers that the leaders of a topic's partitions remember.
func topicProducers(v *visit) error {
	name, partition := v.topic(), v.get("partition")
	request, selection := &v1.ListProducersRequest{Topic: name}, name
	v.add("").Form = &form{To: topicPage(name, "/producers"), Button: "Show", Fields: []field{
		{Name: "partition", Label: "Partition", Kind: "number", Class: "short", Value: partition, Hint: "all"},
	}}
	if partition != "" {
		n, err := strconv.ParseInt(partition, 10, 32)
		if err != nil || n < 0 {
			return invalid("partition: %.40q is not a number from 0 on", partition)
		}
		request.Partitions, selection = []int32{int32(n)}, name+":"+partition
	}
	v.Command, v.Curl = command("partition", "producers", given(selection)), v.curl("/v1/topics"+segment(name)+"/producers", "partitions", partition)
	found, err := ask[*v1.ListProducersResponse](v, v1.TopicServiceListProducersProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{
		Head:  head("Partition#", "Producer id#", "Epoch#", "Last sequence#", "Last record", "Open transaction from#"),
		Empty: "No producer is remembered here. Partitions remember those that are idempotent, as Java's are by default, or write in transactions, for a day after their last record.",
	}
	for _, p := range cut(v, list.Table, found.Producers) {
		open := perhaps(p.TransactionStart)
		if p.TransactionStart != nil {
			at := strconv.FormatInt(*p.TransactionStart, 10)
			open.To = address(topicPage(name, ""), "partition", strconv.Itoa(int(p.Partition)), "from", at)
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			number(p.Partition), {Text: strconv.FormatInt(p.ProducerId, 10), Class: "number"}, number(p.ProducerEpoch), number(p.LastSequence), moment(p.LastTimestamp), open,
		})
	}
	return nil
}
