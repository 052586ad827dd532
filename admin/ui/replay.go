package ui

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

const (
	replayBatch    = 500              // records that are written at a time
	replayBytes    = 8 << 20          // and their bytes
	maxTargets     = 1000             // topics that the headers of one replay may name
	previewTimeout = 20 * time.Second // for counting the records of a plan
	maxFailures    = 1000             // failed records that the page lists
)

// replay is a selection of records that are to be written again, each to a topic of its own or all to one.
type replay struct {
	*search
	request  *v1.ReadRequest
	selected map[string]bool // partition:offset; nil: all that the request finds
	into     string          // the topic, or
	header   string          // the header that names it
}

// replayOf parses the replay form.
func (v *visit) replayOf(t *v1.TopicDescription) (*replay, error) {
	r := &replay{into: v.get("into"), header: v.r.Form.Get("header")}
	var err error
	if r.search, r.request, err = v.searchFor(t); err != nil {
		return nil, err
	}
	list := v.r.Form["record"]
	if len(list) == 0 {
		if v.r.Form.Has("selected") { // a browser sends nothing for unticked boxes
			return nil, invalid("no records selected")
		}
		return r, nil
	}
	r.selected = map[string]bool{}
	within := ranges{}
	for _, position := range list {
		partition, text, _ := strings.Cut(position, ":")
		p, err1 := strconv.ParseInt(partition, 10, 32)
		offset, err2 := strconv.ParseInt(text, 10, 64)
		if err1 != nil || err2 != nil || p < 0 || offset < 0 {
			return nil, invalid("record: %.40q is not PARTITION:OFFSET", position)
		}
		r.selected[position] = true
		span, ok := within[int32(p)]
		if !ok {
			span = cli.OffsetRange{Start: offset}
		}
		within[int32(p)] = cli.OffsetRange{Start: min(span.Start, offset), End: max(span.End, offset+1)}
	}
	r.request = &v1.ReadRequest{Topic: t.Name, Ranges: cli.FormatRanges(within), Announce: true}
	r.call.request = r.request
	return r, nil
}

// wants reports whether a record belongs to the selection.
func (r *replay) wants(m *v1.Record) bool {
	return r.selected == nil || r.selected[fmt.Sprintf("%d:%d", m.GetPartition(), m.GetOffset())]
}

// target returns the topic for a record; none if the header is missing.
func (r *replay) target(m *v1.Record) string {
	if r.header == "" {
		return r.into
	}
	for _, h := range m.Headers {
		if string(h.Key) == r.header {
			return string(h.Value)
		}
	}
	return ""
}

// replayPlan counts the records for each destination topic.
type replayPlan struct {
	*replay
	counts  map[string]int64
	headers map[string]bool // those whose values may be names of topics
	records int64
}

// Send implements connect.ServerStream.
func (p *replayPlan) Send(msg any) error {
	m := msg.(*v1.ReadResponse)
	if m.Progress != nil {
		p.applyProgress(m.Progress)
		return nil
	}
	if !p.wants(m.Record) {
		return nil
	}
	p.records++
	for _, h := range m.Record.Headers {
		if name := string(h.Key); len(p.headers) < pageSize && !p.headers[name] && maybeTopic(string(h.Value)) {
			p.headers[name] = true
		}
	}
	target := p.target(m.Record)
	if _, known := p.counts[target]; !known && len(p.counts) > maxTargets {
		return invalid("the header %.60q names more than %d topics", p.header, maxTargets)
	}
	p.counts[target]++
	return nil
}

// maybeTopic guesses whether a header value is a topic name. It excludes numbers and dates.
func maybeTopic(s string) bool {
	return isTopic(s) && strings.ContainsFunc(s, func(c rune) bool { return c >= 'A' })
}

// isTopic reports whether s is a valid topic name.
func isTopic(s string) bool {
	return s != "" && s != "." && s != ".." && len(s) <= 249 && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}

// planReplay prompts for the destination, and previews the number of records for each topic.
func planReplay(v *visit) error {
	name := v.topic()
	v.Title = "Replay records from " + name
	t, err := v.describeTopic(name)
	if err != nil {
		return err
	}
	r, err := v.replayOf(t)
	if err != nil {
		return err
	}
	p := &replayPlan{replay: r, counts: map[string]int64{}, headers: map[string]bool{}}
	ctx, cancel := context.WithTimeout(v.r.Context(), previewTimeout)
	defer cancel()
	if err = v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, p); err != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return err
	}
	v.r.Form.Del("undecoded")
	if warning := p.warning(0); warning != "" {
		v.add("").addLine("caution", link{warning, ""})
		v.r.Form.Set("undecoded", "previewed")
	}
	if p.records == 0 {
		v.add("").addLine("empty", link{"No records to replay.", ""})
		return nil
	}
	v.replayForm(p)
	if r.into == "" && r.header == "" {
		return nil
	}
	known, topics := map[string]bool{}, topicsOf(p.counts)
	found, err := invoke[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: topics})
	if err == nil {
		for _, t := range found.Topics {
			known[t.Name] = true
		}
	}
	may := v.allowed(topics...)
	plan := v.add("Plan")
	plan.Table = &table{Head: head("Destination topic", "Records#", "Note")}
	writes := int64(0)
	for _, target := range slices.Sorted(maps.Keys(p.counts)) {
		note := text("Same keys, values and headers; new timestamps")
		switch {
		case target == "":
			note = cell{Text: "Skipped: missing header " + r.header, Class: "bad"}
		case !known[target]:
			note = cell{Text: "Skipped: topic not found or not authorized", Class: "bad"}
		case !may.with(target, "WRITE"):
			note = cell{Text: "Skipped: no WRITE permission", Class: "bad"}
			delete(known, target)
		default:
			writes += p.counts[target]
		}
		plan.Table.Rows = append(plan.Table.Rows, []cell{{Text: target, To: topicPage(target, "")}, number(p.counts[target]), note})
	}
	if !p.done {
		plan.addLine("", link{fmt.Sprintf("Counting stopped after %v. The remaining records will also be replayed.", previewTimeout), ""})
	}
	if writes == 0 {
		return nil
	}
	// Pin the previewed offsets, so that records appended later are not replayed.
	for _, name := range []string{"from", "to", "partition", "at", "plan"} {
		v.r.Form.Del(name)
	}
	if r.selected == nil {
		v.r.Form.Set("at", strings.Join(p.times.AppendTo(cli.FormatRanges(p.initial)), ","))
	}
	v.r.Form["target"] = nil
	for target := range known {
		v.r.Form.Add("target", target)
	}
	v.r.Form.Set("plan", v.plans.new(v.User))
	v.confirm(v.add(""), "Replay "+plural(int(writes), "record"))
	return nil
}

func topicsOf(counts map[string]int64) (topics []string) {
	for _, t := range slices.Sorted(maps.Keys(counts)) {
		if isTopic(t) {
			topics = append(topics, t)
		}
	}
	return topics
}

func (v *visit) replayForm(p *replayPlan) {
	where := v.add("")
	where.addLine("", link{plural(int(p.records), "record") + " selected from ", ""}, link{p.request.Topic, topicPage(p.request.Topic, "")}, link{". Choose a destination.", ""})
	where.Form = &form{To: v.r.URL.EscapedPath(), Button: "Preview"}
	for _, name := range []string{"record", "at", "from", "to", "partition", "filter", "isolation"} {
		for _, value := range v.r.Form[name] {
			where.Form.Fields = append(where.Form.Fields, field{Name: name, Kind: "hidden", Value: value})
		}
	}
	where.Form.Fields = append(where.Form.Fields, field{Name: "into", Label: "Destination topic", Class: "grow", Value: p.into},
		field{Name: "header", Label: "Or take the topic from a header", Kind: "choice", Value: p.header, Choices: append([]string{""}, slices.Sorted(maps.Keys(p.headers))...)})
}

// replayRun produces the selected records in batches, and reports the result of each batch on the page.
type replayRun struct {
	*replay
	v         *visit
	targets   map[string]bool
	batch     []*v1.Record
	positions []string // source partition:offset of each record in the batch
	bytes     int
	written   int64
	skipped   int64
	failed    []string
	last      error
}

// Send implements connect.ServerStream.
func (r *replayRun) Send(msg any) error {
	m := msg.(*v1.ReadResponse)
	if m.Progress != nil {
		if m.Progress.GetUndecoded() > 0 && r.v.get("undecoded") == "" { // the filter would select other records than in the preview
			return errors.New("cannot decode " + m.Progress.GetDecodeError())
		}
		r.applyProgress(m.Progress)
		return nil
	}
	record := m.Record
	position := fmt.Sprintf("%d:%d", record.GetPartition(), record.GetOffset())
	span := r.remaining[record.GetPartition()]
	r.remaining[record.GetPartition()] = cli.OffsetRange{Start: record.GetOffset() + 1, End: span.End}
	if !r.wants(record) {
		return nil
	}
	target := r.target(record)
	if !r.targets[target] {
		r.skipped++
		delete(r.selected, position)
		return nil
	}
	r.batch = append(r.batch, proto.Clone(&v1.Record{Topic: target, Key: record.Key, Value: record.Value, Headers: record.Headers}).(*v1.Record))
	r.positions = append(r.positions, position)
	if r.bytes += len(record.Value); len(r.batch) >= replayBatch || r.bytes >= replayBytes {
		return r.write()
	}
	return nil
}

// write writes the batch.
func (r *replayRun) write() error {
	if len(r.batch) == 0 {
		return nil
	}
	response, err := invoke[*v1.ProduceResponse](r.v, v1.RecordServiceProduceProcedure, &v1.ProduceRequest{Records: r.batch})
	if err != nil {
		return err
	}
	return r.report(response)
}

// report prints the outcome of the batch. The line links to the failed records, because its resume link continues after them, and it may
// be the page's last. report fails, which ends the replay, if no record was written or the final retry link could not hold further failures.
func (r *replayRun) report(response *v1.ProduceResponse) error {
	first, last := r.positions[0], r.positions[len(r.positions)-1]
	var failed []string
	for i, a := range response.Records {
		if a.Error != nil {
			failed = append(failed, r.positions[i])
			r.last = errors.New(a.Error.Message)
		} else {
			delete(r.selected, r.positions[i])
		}
	}
	written := len(r.batch) - len(failed)
	r.written += int64(written)
	r.failed = append(r.failed, failed...)
	r.batch, r.positions, r.bytes = r.batch[:0], r.positions[:0], 0
	if written == 0 || len(r.failed)+replayBatch > maxFailures {
		return r.last
	}
	line := []link{{fmt.Sprintf("%s produced, %s to %s", plural(int(r.written), "record"), first, last), ""}}
	if len(failed) > 0 {
		line = append(append(line, link{" · ", ""}), r.retry(failed)...)
	}
	if resume := r.resumeURL(); resume != "" {
		line = append(line, link{" · ", ""}, link{"resume from here", resume})
	}
	return r.v.line("", line...)
}

// retry links to a plan for records that were not acknowledged.
func (r *replayRun) retry(positions []string) []link {
	pairs := []string{"into", r.into, "header", r.header}
	for _, position := range positions[:min(len(positions), maxFailures)] {
		pairs = append(pairs, "record", position)
	}
	return []link{{plural(len(positions), "record") + " not acknowledged: ", ""}, {"retry", buildURL(r.v.r.URL.EscapedPath(), pairs...)}}
}

// resumeURL returns the URL of a plan for the remaining records.
func (r *replayRun) resumeURL() string {
	if r.selected != nil {
		return ""
	}
	at := r.encodeRanges(r.remaining)
	if at == "" {
		return ""
	}
	return buildURL(r.v.r.URL.EscapedPath(), "at", at, "filter", r.request.Filter, "isolation", r.v.get("isolation"), "into", r.into, "header", r.header)
}

// runReplay writes the records that a plan has shown.
func runReplay(v *visit) error {
	if !v.confirmed() {
		return planReplay(v)
	}
	name := v.topic()
	v.Title = "Replay records from " + name
	if !v.plans.use(v.get("plan")) {
		return invalid("this replay has already run, or was previewed on another node: preview it again")
	}
	planned, err := v.replayOf(&v1.TopicDescription{Name: name})
	if err != nil {
		return err
	}
	r := &replayRun{replay: planned, v: v, targets: map[string]bool{}}
	for _, target := range v.r.PostForm["target"] {
		r.targets[target] = true
	}
	if err := v.begin(); err != nil {
		return err
	}
	_ = v.line("faint", link{"Close this page to stop the replay. If it is interrupted, resume from the last line.", ""})
	err = v.Server.Call(v.r.Context(), v1.RecordServiceReadProcedure, nil, r)
	if err == nil {
		err = r.write()
	}
	return r.end(err)
}

// end reports the outcome of the replay.
func (r *replayRun) end(err error) error {
	r.failed = append(r.failed, r.positions...) // of a batch that failed, or was still incomplete when the read failed
	v := r.v
	if err != nil {
		r.last = err
	}
	if warning := r.warning(0); warning != "" {
		_ = v.line("caution", link{warning, ""})
	}
	if r.skipped > 0 {
		_ = v.line("", link{plural(int(r.skipped), "record") + " skipped as planned.", ""})
	}
	if missing := len(r.selected) - len(r.failed); missing > 0 && err == nil {
		r.last = errors.Join(r.last, fmt.Errorf("%s not found in the topic", plural(missing, "selected record")))
	}
	if r.last == nil {
		return v.end("good", link{"Done: " + plural(int(r.written), "record") + " produced. ", ""}, link{"Back to records", topicPage(r.request.Topic, "")})
	}
	_ = v.line("bad", link{"Replay incomplete: " + r.last.Error(), ""})
	if resume := r.resumeURL(); resume != "" && err != nil {
		_ = v.line("", link{"The remaining records were not attempted: ", ""}, link{"resume", resume})
	}
	if r.selected != nil {
		r.failed = slices.Sorted(maps.Keys(r.selected))
	}
	if len(r.failed) > 0 {
		_ = v.line("", r.retry(r.failed)...)
	}
	return v.end("", link{plural(int(r.written), "record") + " produced.", ""})
}
