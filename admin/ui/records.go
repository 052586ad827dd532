package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

var orderLabels = map[string]string{"newest": "Newest first", "oldest": "Oldest first"}

// searchStatus is the progress of a search, and the actions on all of its matches.
type searchStatus struct {
	progress
	Path              string // of the page
	Replay            string
	Export            string // downloads the matching records from the API
	ExportUncommitted string // the same with open and aborted transactions, if the page shows those
	ExportFile        string
}

// records shows records of a topic, and the form that writes one.
func records(v *visit) error {
	name := v.topic()
	t, err := v.describeTopic(name)
	if err != nil {
		return err
	}
	s, err := v.searchFor(name)
	request, cursor := s.selection, v.get("cursor")
	may := v.allowed(name)
	if may.with(name, "DELETE") {
		v.Delete = link{"Delete records or topic…", topicPage(name, "/delete")}
	}
	if err == nil {
		s.selectable = may.withAnyTopic("WRITE")
		timeout := initialSearchTimeout
		if cursor != "" {
			timeout = searchTimeout
		}
		err = s.runFor(t, cursor, timeout)
	}
	if may.with(name, "WRITE") {
		v.include(v.newRecordEditor(t, s))
	}
	if denied(err) {
		v.add("").addLine("empty", link{"Showing records needs the READ permission on the topic.", ""})
		return nil
	}
	v.recordsForm(request, partitionChoices(t))
	if err != nil {
		return err
	}
	found := v.add("")
	found.Search = s.status()
	found.Table = &table{Class: "records", Head: head("", "Timestamp", "Partition:offset", "Key"), Keep: true, Empty: emptyResultText(v.r.Form, t, may)}
	found.Table.Head = append(found.Table.Head, s.columns.headings()...)
	var problem error
	if found.Table.Rows, problem = s.tableRows(); problem != nil {
		found.addLine("faint", link{remark(problem), ""})
	}
	withoutSchema := slices.ContainsFunc(s.rows, func(r row) bool { return r.Value != nil && !hasValueSchema(r.Record) })
	v.recordCommands(request, v.Schemas != nil && problem == nil && len(s.rows) > 0 && !withoutSchema)
	if missing := unavailablePartitions(t, request.Partitions); len(missing) > 0 {
		found.addLine("caution", link{"The records of these partitions are missing, because no leader responds: " + shortened(ids(missing), shortValue), ""})
	} else if s.partial {
		found.addLine("caution", link{"Partitions that had no leader when this search began are missing. Select Apply to include them.", ""})
	}
	if len(request.Ranges) > 0 {
		found.addLine("faint", link{"Only these offsets are listed: " + shortened(v.get("at"), shortValue) + ". ", ""}, link{"All records", topicPage(name, "")})
	}
	if s.oldestFirst {
		found.addLine("faint", link{"Each partition is in offset order, so an older timestamp can follow a newer one.", ""})
	}
	found.Lines = append(found.Lines, waitingCaution(t)...)
	if s.selectable {
		found.Form = &form{To: topicPage(name, "/replay"), Button: "Replay selected records…", Below: true, Fields: []field{
			{Name: "selected", Kind: "hidden", Value: "true"},
		}}
	}
	if strings.Contains(found.Search.Next, "cursor=") {
		found.Table.Next = topicPage(name, found.Search.Next)
	}
	if cursor != "" {
		found.Table.First = topicPage(name, s.listQuery(""))
		found.addLine("faint", link{"The first " + plural(int(s.state.Found)-len(s.rows), "row") + " of this search are on earlier pages.", ""})
	}
	return nil
}

func unavailablePartitions(t *v1.TopicDescription, only []int32) (missing []int32) {
	for _, p := range t.Partitions {
		if (p.Start == nil || p.End == nil) && (len(only) == 0 || slices.Contains(only, p.Partition)) {
			missing = append(missing, p.Partition)
		}
	}
	return missing
}

func partitionChoices(t *v1.TopicDescription) []string {
	choices := []string{"all"}
	for _, p := range t.Partitions {
		choices = append(choices, strconv.Itoa(int(p.Partition)))
	}
	return choices
}

func (v *visit) recordsForm(request *v1.ReadRequest, partitions []string) {
	section := v.add("")
	section.Form = &form{To: topicPage(request.Topic, ""), Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Filter", Kind: "search", Class: "grow", Value: request.Filter, Hint: "e.g. paid key=42 value.total>100"},
		{Name: "from", Label: "From", Value: v.get("from"), Hint: "Start", Class: "short", Calendar: true},
		{Name: "to", Label: "To", Value: v.get("to"), Hint: "End", Class: "short", Calendar: true},
		{Name: "order", Label: "Order", Kind: "choice", Value: v.get("order"), Choices: []string{"newest", "oldest"}, Labels: orderLabels},
		{Name: "partition", Label: "Partition", Kind: "choice", Value: v.get("partition"), Choices: partitions},
		{Name: "isolation", Label: "Isolation level", Kind: "choice", Value: v.get("isolation"), Choices: isolationLevels},
		{Name: "columns", Label: "Columns", Class: "grow", Value: v.get("columns"), Hint: "e.g. status, customer.name"},
	}}
	section.Help = &help{"Search syntax", []prose{
		"A record must match all terms. `text` searches the key, value and headers, `-text` excludes, and `\"two words\"` matches a phrase.",
		"`OR` in capitals separates alternatives: `paid eu OR open` matches both `paid` and `eu`, or else `open`. There are no parentheses. Case matters.",
		"`key:42`, `value:paid` and `header.trace:ab1` search one part. `value.total>100` compares a JSON, Avro or Protobuf field, using one of `: = < > <= >=`.",
		"`key=42` matches the key 42, and `key.id=42` compares a field of the key. Both also match records that contain the term as text. To avoid a match of `?key=42` in a value, write `key==42`.",
		"From and To accept an offset, a timestamp such as `2026-01-31 12:00` (UTC unless it has a zone), or an age such as `15m` or `7d`. From also accepts `earliest`, or `-10` for the last ten records of each partition. Without a time in To, From is a start position, and late records after it are listed too.",
		"Columns shows fields instead of the whole value: `status, customer.name, items.0.sku`. For a dot within a name, write `service\\.name`, here and in a filter.",
		"`read_committed` omits aborted transactions, and ends at the first open one. An export does the same, unless you include uncommitted records.",
		"On a delayed topic, times refer to when records became due.",
	}}
}

func emptyResultText(query url.Values, t *v1.TopicDescription, may allowed) string {
	if query.Get("filter") != "" {
		return "No matching records. The filter is case-sensitive, and so is the operator OR."
	}
	if query.Get("from")+query.Get("to")+query.Get("at")+query.Get("cursor") != "" || query.Get("isolation") == "read_committed" || len(unavailablePartitions(t, nil)) > 0 {
		return "No matching records."
	}
	if slices.ContainsFunc(t.Partitions, func(p *v1.Partition) bool { return p.Waiting.GetRecords() > 0 }) {
		return "No record is due yet. Select Waiting to list the records."
	}
	if !may.with(t.Name, "WRITE") {
		return "The topic has no records."
	}
	return "The topic has no records. Select Produce record, or run: " + command("produce", positional(t.Name))
}

func (s *search) status() *searchStatus {
	request := s.selection
	status := &searchStatus{progress: s.progress(), Path: topicPage(request.Topic, ""), ExportFile: request.Topic + ".jsonl"}
	status.Export = buildURL("/v1/topics"+segment(request.Topic)+"/records", append(readQuery(request), "progress", "true")...)
	if !request.ReadCommitted {
		status.ExportUncommitted = status.Export
		status.Export += "&readCommitted=true"
	}
	if s.selectable {
		status.Replay = buildURL(status.Path+"/replay", s.query()...)
	}
	return status
}

func (v *visit) recordCommands(request *v1.ReadRequest, decodeValues bool) {
	from := "--offset"
	if _, err := operations.ParseStart(request.From); err != nil {
		from = "--timestamp"
	}
	selection := flags(from, request.From, "--until", request.Until, "--partition", ids(request.Partitions), "--range", strings.Join(request.Ranges, ","))
	selection = append(selection, when(request.ReadCommitted, "--isolation-level=read_committed")...)
	v.Command = command(slices.Concat([]string{"consume", positional(request.Topic), "--until-end"}, selection, v.shell.decodeFlags(request.Filter, decodeValues))...)
	v.Curl = v.shell.curl("/v1/topics"+segment(request.Topic)+"/records", readQuery(request)...)
}

// readQuery returns the query parameters of a request, as names and values.
func readQuery(request *v1.ReadRequest) []string {
	query := []string{"from", request.From, "until", request.Until, "partitions", ids(request.Partitions), "filter", request.Filter}
	for _, r := range request.Ranges {
		query = append(query, "ranges", r)
	}
	return append(query, when(request.ReadCommitted, "readCommitted", "true")...)
}

func recordPage(topic string, partition int32, offset int64) string {
	return topicPage(topic, fmt.Sprintf("/records/%d/%d", partition, offset))
}

// row is a record without the bytes that the page doesn't show.
type row struct {
	*v1.Record
	cells   []cell // nil until it is rendered
	problem error  // of decoding it with its schemas
}

// newRow copies the start of a record, whose message shares its bytes with the fetched batch. Only a whole key or value can be decoded,
// so a long one is rendered at once.
func (s *search) newRow(record *v1.Record) row {
	r := row{Record: record}
	if max(len(record.Key), len(record.Value)) > longValue {
		ctx, cancel := context.WithTimeout(s.ctx, schemaTimeout)
		defer cancel()
		s.render(ctx, &r)
	}
	record.Key = truncateUTF8(record.Key, longValue)
	record.Value = truncateUTF8(record.Value, longValue)
	record.Headers = schemaHeaders(record.Headers)
	r.Record = proto.CloneOf(record)
	return r
}

// tableRows returns the rows, then the candidates below a mark, and an error if some could not be decoded with their schemas.
func (s *search) tableRows() (rows [][]cell, problem error) {
	ctx, cancel := context.WithTimeout(s.v.r.Context(), schemaTimeout)
	defer cancel()
	for i, r := range slices.Concat(s.rows, s.candidates) {
		if r.cells == nil {
			s.render(ctx, &r)
		}
		if i == len(s.rows) {
			rows = append(rows, []cell{{Text: "Provisional: records that are not scanned yet may precede the rows below.", Class: "mark provisional", Span: len(r.cells)}})
		}
		rows = append(rows, r.cells)
		problem = cmp.Or(problem, r.problem)
	}
	return rows, problem
}

func (s *search) render(ctx context.Context, r *row) {
	position := fmt.Sprintf("%d:%d", r.GetPartition(), r.GetOffset())
	key, value, err := s.decoder.decode(ctx, r.Record)
	text := brief(r.Value, value)
	if len(r.Value) > longValue {
		text = strings.TrimSuffix(text, " …") + " … " + sizeOf(r.Value)
	}
	checkbox := cell{}
	if s.selectable {
		checkbox = cell{Check: "record", Text: position}
	}
	r.problem = err
	r.cells = []cell{
		checkbox, {Text: time.UnixMilli(r.GetTimestamp()).UTC().Format(timeFormat), Class: "time", Time: true},
		{Text: position, To: recordPage(r.Topic, r.GetPartition(), r.GetOffset()), Opens: true, Class: "place"}, {Text: brief(r.Key, key), Class: "code"}, {Text: text, Class: "code value"},
	}
	if r.Key == nil {
		r.cells[3].Class = "code null"
	}
	if r.Value == nil {
		r.cells[4].Class = "code null"
	}
	if fields := s.columns.cells(r.Record); len(fields) > 0 {
		r.cells = append(r.cells[:4], fields...)
	}
}

func ptr[T any](v T) *T { return &v }
