package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	byKey = "by key"
	// partitionPrefix makes a node of release 0.6.0 reject the form. It would produce escapes as text.
	partitionPrefix = "partition "
)

// recordFormats are the formats of the produce form.
type recordFormats struct{ key, value *partFormats }

func (v *visit) recordFormats(ctx context.Context, given url.Values) recordFormats {
	return recordFormats{value: v.formatsFor(ctx, client.Value, given), key: v.formatsFor(ctx, client.Key, given)}
}

// dependencies makes a node reject a form that has not offered the schemas that it finds. A node of release 0.8.0, which would write the JSON
// unencoded, rejects a form that has.
func (f recordFormats) dependencies(topic string, t *v1.TopicDescription) dependencies {
	depends := dependencies{}.onTopic(topic, t.GetId())
	for _, of := range []*partFormats{f.key, f.value} {
		if of.selected != "" {
			depends.on("the " + string(of.part) + " schema of topic " + topic)
		}
	}
	return depends
}

// produceEditor returns the form that produces a record, with the given values. t is nil if the topic does not exist.
func (v *visit) produceEditor(heading string, t *v1.TopicDescription, given url.Values, formats recordFormats) *part {
	name := v.r.PathValue("topic")
	partitions := []string{byKey}
	for _, p := range t.GetPartitions() {
		partitions = append(partitions, partitionPrefix+strconv.Itoa(int(p.Partition)))
	}
	key := field{Name: "key", Label: "Key", Class: "grow", Value: given.Get("key"), Hint: "null", Examples: formats.key.examples(false)}
	if slices.Contains(given["escaped"], "key") {
		key.Hint = "empty"
	}
	value := field{Name: "value", Label: "Value", Kind: "area", Value: given.Get("value"), Examples: formats.value.examples(given.Get("value") == "")}
	if formats.value.selected != "" {
		value.Class = "json"
	}
	f := &form{To: topicPage(name, ""), Post: true, Button: "Produce"}
	f.Fields = slices.Concat(formats.key.choice(), formats.value.choice(), []field{
		{Name: "into", Label: "Partition", Kind: "choice", Value: given.Get("into"), Choices: partitions}, key, value,
		{Name: "headers", Label: "Headers (one per line)", Kind: "area", Value: given.Get("headers"), Hint: "name: value"},
		{Name: "null", Label: "Null value (tombstone)", Kind: "check", Value: "true", Checked: given.Get("null") != ""},
	})
	for _, of := range []string{"key", "value", "headers"} {
		f.Fields = append(f.Fields, field{Name: "escaped", Label: "Escapes in " + of, Kind: "check", Value: of, Checked: slices.Contains(given["escaped"], of)})
		f.Fields = slices.Concat(f.Fields, hidden(of+originalSuffix, given[of+originalSuffix]...), hidden(of+storedSuffix, given[of+storedSuffix]...))
	}
	editor := &part{Heading: heading, Folded: v.r.Method == http.MethodGet, Form: v.withTicket(f, formats.dependencies(name, t))}
	editor.Lines = slices.Concat(formats.key.cautions(), formats.value.cautions())
	editor.Help = &help{"Schemas, escapes and partitions", []prose{
		"With a schema as the format, enter JSON. In Avro, a union is `{\"string\": \"a\"}` or just `\"a\"`, a decimal is a number, and bytes are a string such as `\"\\u00ff\"`. In Protobuf, bytes are base64.",
		"With escapes, `\\xff` is a byte, `\\r`, `\\n` and `\\t` are control characters, `\\\\` is a backslash, and `\\N` alone is null.",
		"A copy keeps its partition, also if you change its key. `by key` hashes as the Java producer does; librdkafka's default differs.",
	}}
	return editor
}

// offerCopy adds the editor for a copy of a record, if the record fits into the form.
func (v *visit) offerCopy(r *v1.Record) error {
	headerBytes := proto.Size(&v1.Record{Headers: r.Headers})
	if max(len(r.Key), len(r.Value), headerBytes) > maxTextBytes || len(r.Headers) > maxShownHeaders {
		return nil
	}
	t, err := v.describeTopic(r.Topic)
	fields := recordFields(r)
	if err != nil || len(fields.Get("headers"))+len(r.Headers) > budget.MaxStringBytes { // each line gains a CR
		return err
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), schemaTimeout)
	defer cancel()
	var cautions []line
	for _, of := range []client.Part{client.Key, client.Value} {
		if problem := v.decodeForCopy(ctx, r, of, fields); problem != nil {
			cautions = append(cautions, line{"caution", []link{{fmt.Sprintf("The %s is shown as stored, and not as JSON: %s.", of, reasonOf(problem)), ""}}})
		}
	}
	formats := v.recordFormats(ctx, fields)
	for _, f := range []*partFormats{formats.key, formats.value} {
		if f.selected != "" && *f.part.Of(clientRecord(r)) != nil && !fields.Has(string(f.part)+formatSuffix) {
			f.selected = formatUnchosen // the original lacks the topic's schema, so neither encoding it nor repeating it is a safe default
		}
	}
	editor := v.produceEditor("Edit and produce a copy", t, fields, formats)
	if len(cautions) > 0 {
		editor.Lines = cautions
	}
	v.include(editor)
	return nil
}

// produce plans to write one record.
func produce(v *visit) (*plan, error) {
	name := v.topic()
	topics, _, lookUpErr := v.lookUpTopics(name)
	ctx, cancel := context.WithTimeout(v.r.Context(), optionalCallTimeout)
	defer cancel()
	formats := v.recordFormats(ctx, v.r.Form)
	editor := v.produceEditor("Produce record", topics[name], v.r.Form, formats)
	record, err := recordToWrite(v.r.Form)
	if err = cmp.Or(checkUnprotected(name), lookUpErr, err); err == nil {
		err = v.encodeRecord(ctx, formats, record)
	}
	if err != nil {
		v.include(editor)
		return nil, err
	}
	return &plan{editor: editor, depends: formats.dependencies(name, topics[name]), apply: func(ctx context.Context) error {
		request := &v1.ProduceRequest{Topic: name, Records: []*v1.Record{record}}
		response, err := invokeContext[*v1.ProduceResponse](ctx, v, v1.RecordServiceProduceProcedure, request)
		if err == nil { // the call fails if all of its records do
			written := response.Records[0]
			v.outcome.Next = recordPage(name, written.Partition, written.Offset)
			v.outcome.Done = fmt.Sprintf("Record produced to partition %d of topic %s", written.Partition, name)
		}
		return err
	}}, nil
}
