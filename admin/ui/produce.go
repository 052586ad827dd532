package ui

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
)

const (
	byKey = "by key"
	// partitionPrefix makes a node of release 0.6.0 reject the form. It would produce escapes as text.
	partitionPrefix = "partition "
)

// produceEditor returns the form that produces a record, with the given values. t is nil if the topic does not exist.
func (v *visit) produceEditor(heading string, t *v1.TopicDescription, given url.Values) *part {
	name := v.r.PathValue("topic")
	partitions := []string{byKey}
	for _, p := range t.GetPartitions() {
		partitions = append(partitions, partitionPrefix+strconv.Itoa(int(p.Partition)))
	}
	f := &form{To: topicPage(name, ""), Post: true, Button: "Produce", Fields: []field{
		{Name: "key", Label: "Key", Value: given.Get("key"), Hint: "null"},
		{Name: "into", Label: "Partition", Kind: "choice", Value: given.Get("into"), Choices: partitions},
		{Name: "value", Label: "Value", Kind: "area", Value: given.Get("value")},
		{Name: "headers", Label: "Headers (one per line)", Kind: "area", Value: given.Get("headers"), Hint: "name: value"},
		{Name: "null", Label: "Null value (tombstone)", Kind: "check", Value: "true", Checked: given.Get("null") != ""},
		{Name: "tombstone", Kind: "hidden", Value: given.Get("tombstone")},
	}}
	if slices.Contains(given["escaped"], "key") {
		f.Fields[0].Hint = "empty"
	}
	for _, of := range []string{"key", "value", "headers"} {
		f.Fields = append(f.Fields, field{Name: "escaped", Label: "Escapes in " + of, Kind: "check", Value: of, Checked: slices.Contains(given["escaped"], of)})
	}
	return &part{Heading: heading, Folded: v.r.Method == http.MethodGet, Form: v.withTicket(f, dependencies{}.onTopic(name, t.GetId())), Help: &help{"Escapes and partitions", []prose{
		"With escapes, `\\xff` is a byte, `\\r`, `\\n` and `\\t` are control characters, `\\\\` is a backslash, and `\\N` alone is null.",
		"A copy keeps its partition, also if you change its key. `by key` hashes as the Java producer does; librdkafka's default differs.",
	}}}
}

// offerCopy adds the editor for a copy of a record, if the record fits into the form.
func (v *visit) offerCopy(r *v1.Record) error {
	headerBytes := proto.Size(&v1.Record{Headers: r.Headers})
	if max(len(r.Key), len(r.Value), headerBytes) > maxTextBytes || len(r.Headers) > maxShownHeaders {
		return nil
	}
	t, err := v.describeTopic(r.Topic)
	fields := recordFields(r)
	if err == nil && len(fields.Get("headers"))+len(r.Headers) <= budget.MaxStringBytes { // each line gains a CR
		v.include(v.produceEditor("Edit and produce a copy", t, fields))
	}
	return err
}

// produce plans to write one record.
func produce(v *visit) (*plan, error) {
	name := v.topic()
	topics, _, lookUpErr := v.lookUpTopics(name)
	editor := v.produceEditor("Produce record", topics[name], v.r.Form)
	record, err := recordToWrite(v.r.Form)
	if err := cmp.Or(checkUnprotected(name), lookUpErr, err); err != nil {
		v.include(editor)
		return nil, err
	}
	return &plan{editor: editor, depends: dependencies{}.onTopic(name, topics[name].GetId()), apply: func(ctx context.Context) error {
		request := &v1.ProduceRequest{Topic: name, Records: []*v1.Record{record}}
		response, err := invokeContext[*v1.ProduceResponse](ctx, v, v1.RecordServiceProduceProcedure, request)
		if err == nil { // the call fails if all of its records do
			v.outcome.Next = recordPage(name, response.Records[0].Partition, response.Records[0].Offset)
		}
		return err
	}}, nil
}
