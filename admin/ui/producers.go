package ui

import (
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// producerIDs adds the producer state on the leaders of a topic's partitions to a page.
func (v *visit) producerIDs(name string) error {
	partition := v.get("partition")
	request := &v1.ListProducersRequest{Topic: name}
	list := v.add("Idempotent and transactional producers")
	list.Form = &form{To: topicPage(name, "/clients"), Button: "Apply", Fields: []field{
		{Name: "partition", Label: "Partition", Kind: "number", Class: "short", Value: partition, Hint: "all"},
	}}
	if partition != "" {
		n, err := strconv.ParseInt(partition, 10, 32)
		if err != nil || n < 0 {
			return invalid("partition: %.40q is not a valid partition number", partition)
		}
		request.Partitions = []int32{int32(n)}
	}
	found, err := invoke[*v1.ListProducersResponse](v, v1.TopicServiceListProducersProcedure, request)
	if denied(err) {
		list.Form = nil
		list.addLine("empty", link{"Listing producer IDs needs the READ permission on the topic.", ""})
		return nil
	}
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list.Table = &table{
		Head:  head("Partition#", "Producer ID#", "Epoch#", "Last sequence#", "Last timestamp", "Transaction start offset#"),
		Empty: "No producer IDs. Only idempotent and transactional producers have one, until producer.id.expiration.ms after their last write.",
	}
	for _, p := range currentPage(v, list.Table, found.Producers) {
		open := optional(p.TransactionStart)
		if p.TransactionStart != nil {
			at := strconv.FormatInt(*p.TransactionStart, 10)
			open.To = buildURL(topicPage(name, ""), "partition", strconv.Itoa(int(p.Partition)), "from", at, "order", "oldest")
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			number(p.Partition), {Text: strconv.FormatInt(p.ProducerId, 10), Class: "number"}, number(p.ProducerEpoch), number(p.LastSequence), timestamp(p.LastTimestamp), open,
		})
	}
	return nil
}
