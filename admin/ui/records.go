package ui

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
)

// searchStatus is the progress of a search, and the state from which the script resumes it.
type searchStatus struct {
	Text   string
	Share  int    // percentage scanned
	Stream string // URL that streams more rows
	At     string // the remaining offset ranges
	Cursor string // from which new records are followed
	Runs   bool   // the script continues automatically
	On     string // URL that continues the search without JavaScript

	Export            link   // downloads the matching records from the API
	ExportUncommitted string // the same with open and aborted transactions, if the page shows those
	ExportFile        string

	counts
	Warning string // about records that could not be decoded
}

// records shows records of a topic, and the form that writes one.
func records(v *visit) error {
	name := v.topic()
	t, err := v.describeTopic(name)
	if err != nil {
		return err
	}
	s, request, err := v.searchFor(t)
	partitions := partitionChoices(t)
	may := v.allowed(name)
	if may.with(name, "DELETE") {
		v.Delete = link{"Delete records or topic…", topicPage(name, "/delete")}
	}
	if err == nil {
		s.selectable = may.withAnyTopic("WRITE")
		timeout := initialSearchTimeout
		if v.get("at") != "" {
			timeout = searchTimeout
		}
		err = v.run(s, t, timeout)
	}
	if may.with(name, "WRITE") {
		v.include(v.newRecordEditor(t, s))
	}
	v.recordsForm(request, partitions)
	if err != nil {
		return err
	}
	found := v.add("")
	found.Search = v.searchStatus(s, t, request)
	found.Table = &table{Class: "records", Head: head("", "Timestamp", "Partition:offset", "Key"), Keep: true, Empty: emptyResultText(v.r.Form, t, may)}
	found.Table.Head = append(found.Table.Head, s.columns.headings()...)
	var problem error
	if found.Table.Rows, problem = s.rows(v.r.Context()); problem != nil {
		found.addLine("faint", link{remark(problem), ""})
	}
	withoutSchema := slices.ContainsFunc(s.records, func(r row) bool { return r.Value != nil && !hasValueSchema(r.Record) })
	v.recordCommands(request, v.Schemas != nil && problem == nil && len(s.records) > 0 && !withoutSchema)
	if missing := unavailablePartitions(t, request.Partitions); len(missing) > 0 {
		found.addLine("caution", link{"The records of these partitions are missing, because no leader responds: " + shortened(ids(missing), shortValue), ""})
	}
	found.Lines = append(found.Lines, waitingCaution(t)...)
	if s.selectable {
		found.Form = &form{To: topicPage(name, "/replay"), Button: "Replay selected records…", Below: true, Fields: []field{
			{Name: "selected", Kind: "hidden", Value: "true"},
		}}
	}
	older, newer := s.neighbours(t)
	found.Table.Older, found.Table.Newer = v.rangesURL(s, older, true), v.rangesURL(s, newer, false)
	if s.backward && v.get("at") != "" {
		found.Table.Newest = buildURL(topicPage(name, ""), "filter", request.Filter, "columns", v.get("columns"), "isolation", v.get("isolation"))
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
		{Name: "from", Label: "From", Value: v.get("from"), Hint: "Newest", Class: "short", Calendar: true},
		{Name: "to", Label: "To", Value: v.get("to"), Hint: "End", Class: "short", Calendar: true},
		{Name: "partition", Label: "Partition", Kind: "choice", Value: v.get("partition"), Choices: partitions},
		{Name: "isolation", Label: "Isolation level", Kind: "choice", Value: v.get("isolation"), Choices: isolationLevels},
		{Name: "columns", Label: "Columns", Class: "grow", Value: v.get("columns"), Hint: "e.g. status, customer.name"},
	}}
	section.Help = &help{"Search syntax", []prose{
		"A record must match all terms. `text` searches the key, value and headers, `-text` excludes, and `\"two words\"` matches a phrase.",
		"`OR` in capitals separates alternatives: `paid eu OR open` matches both `paid` and `eu`, or else `open`. There are no parentheses. Case matters.",
		"`key:42`, `value:paid` and `header.trace:ab1` search one part. `value.total>100` compares a JSON, Avro or Protobuf field, using one of `: = < > <= >=`.",
		"`key=42` matches the key 42, and `key.id=42` compares a field of the key. Both also match records that contain the term as text. To avoid a match of `?key=42` in a value, write `key==42`.",
		"From and To accept an offset, a timestamp such as `2026-01-31 12:00` (UTC unless it has a zone), or an age such as `15m` or `7d`. From also accepts `earliest`, or `-10` for the last ten records of each partition. Without a time in To, records with older timestamps may follow From.",
		"Columns shows fields instead of the whole value: `status, customer.name, items.0.sku`. For a dot within a name, write `service\\.name`, here and in a filter.",
		"`read_committed` omits aborted transactions, and ends at the first open one. An export does the same, unless you include uncommitted records.",
		"On a delayed topic, times refer to when records became due.",
	}}
}

func emptyResultText(query url.Values, t *v1.TopicDescription, may allowed) string {
	if query.Get("filter") != "" {
		return "No matching records. The filter is case-sensitive, and so is the operator OR."
	}
	if query.Get("from")+query.Get("to")+query.Get("at") != "" || query.Get("isolation") == "read_committed" {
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

func (v *visit) searchStatus(s *search, t *v1.TopicDescription, request *v1.ReadRequest) *searchStatus {
	end := &searchStatus{Text: s.summary(0, 0), Share: s.percentScanned(0), At: s.encodeRanges(s.remaining), Cursor: s.tailCursor(t)}
	end.counts = s.total(counts{})
	end.Warning = s.warning(0)
	export := buildURL("/v1/topics"+segment(t.Name)+"/records", append(readQuery(request), "progress", "true")...)
	if !request.ReadCommitted {
		end.ExportUncommitted = export
		export += "&readCommitted=true"
	}
	end.Export = link{"Export all matches", export}
	if len(request.Ranges) > 0 {
		end.Export.Text = "Export from this page on"
	}
	end.ExportFile = t.Name + ".jsonl"
	back := ""
	if s.backward {
		back = "true"
	}
	end.Stream = buildURL(topicPage(t.Name, "/stream"), "filter", request.Filter, "back", back, "columns", v.get("columns"), "isolation", v.get("isolation"),
		"partition", ids(request.Partitions))
	if s.dropped > 0 {
		end.Text += fmt.Sprintf("; showing the newest %d", s.maxRecords)
	}
	if !s.done {
		end.Runs, end.On = !s.full, v.rangesURL(s, s.remaining, s.backward)
	}
	return end
}

func (v *visit) recordCommands(request *v1.ReadRequest, decodeValues bool) {
	from := "--offset"
	if _, err := cli.ParseStart(request.From); err != nil {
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

// rows returns the table rows for the matching records, and an error if some could not be decoded with their schemas.
func (s *search) rows(ctx context.Context) (rows [][]cell, problem error) {
	ctx, cancel := context.WithTimeout(ctx, schemaTimeout)
	defer cancel()
	decoder := newRecordDecoder(s.registry)
	for _, r := range s.records {
		position := fmt.Sprintf("%d:%d", r.GetPartition(), r.GetOffset())
		key, value, err := decoder.decode(ctx, r.Record)
		if err != nil && r.size == len(r.Value) { // else the row has only the first bytes
			problem = err
		}
		text := brief(r.Value, value)
		if r.size > len(r.Value) {
			text = strings.TrimSuffix(text, " …") + " … " + size(ptr(int64(r.size))).Text
		}
		checkbox := cell{}
		if s.selectable {
			checkbox = cell{Check: "record", Text: position}
		}
		cells := []cell{
			checkbox, {Text: time.UnixMilli(r.GetTimestamp()).UTC().Format(timeFormat), Class: "time", Time: true},
			{Text: position, To: recordPage(r.Topic, r.GetPartition(), r.GetOffset()), Opens: true, Class: "place"}, {Text: brief(r.Key, key), Class: "code"}, {Text: text, Class: "code value"},
		}
		if r.Key == nil {
			cells[3].Class = "code null"
		}
		if r.Value == nil {
			cells[4].Class = "code null"
		}
		if len(r.fields) > 0 {
			cells = append(cells[:4], r.fields...)
		}
		rows = append(rows, cells)
	}
	return rows, problem
}

func ptr[T any](v T) *T { return &v }
