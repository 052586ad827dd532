package ui

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/topicname"
)

const (
	maxTargets     = 1000             // topics that the headers of one replay may name
	previewTimeout = 20 * time.Second // for counting the records of a plan
)

var partitioningLabels = map[string]string{"auto": "Keep if the partition counts match", "keep": "Keep", "key": "Choose by key"}

// replay is a selection of records that are to be written again, each to a topic of its own or all to one.
type replay struct {
	scan
	readRequest  *v1.ReadRequest
	selected     map[recordPosition]bool // nil: all that the request finds
	into         string                  // the topic, or
	header       string                  // the header that names it
	partitioning string                  // a key of partitioningLabels
}

type recordPosition struct {
	partition int32
	offset    int64
}

// addTo extends the range of the record's partition to contain it.
func (p recordPosition) addTo(within ranges) {
	span, ok := within[p.partition]
	if !ok {
		span.Start = p.offset
	}
	within[p.partition] = operations.OffsetRange{Start: min(span.Start, p.offset), End: max(span.End, p.offset+1)}
}

func parseRecordPosition(text string) (recordPosition, error) {
	before, after, _ := strings.Cut(text, ":")
	partition, err1 := strconv.ParseUint(before, 10, 31)
	offset, err2 := strconv.ParseUint(after, 10, 63)
	if err1 != nil || err2 != nil {
		return recordPosition{}, invalid("%.40q is not PARTITION:OFFSET", text)
	}
	return recordPosition{int32(partition), int64(offset)}, nil
}

// replayOf parses the replay form.
func (v *visit) replayOf(t *v1.TopicDescription) (*replay, error) {
	r := &replay{into: v.get("into"), header: v.exact("header"), partitioning: cmp.Or(v.get("partitioning"), "auto")}
	if partitioningLabels[r.partitioning] == "" {
		return nil, invalid("partitioning: %.40q must be auto, keep or key", r.partitioning)
	}
	var err error
	r.readRequest, err = v.selection(t.Name)
	if err != nil {
		return nil, err
	}
	r.request = r.readRequest
	if !v.r.Form.Has("record") && !v.r.Form.Has("selected") { // a browser sends nothing for unticked boxes
		r.readRequest.ReadCommitted = v.get("isolation") != "read_uncommitted"
		return r, nil
	}
	r.selected = map[recordPosition]bool{}
	within := ranges{}
	for text := range strings.FieldsSeq(strings.Join(v.r.Form["record"], " ")) {
		p, err := parseRecordPosition(text)
		if err != nil {
			return nil, err
		}
		r.selected[p] = true
		p.addTo(within)
	}
	if len(r.selected) == 0 {
		return nil, invalid("no records selected")
	}
	r.restrict(cmp.Or(v.get("at"), r.formatRanges(within)))
	return r, nil
}

// restrict replaces the positions of the request with a result of formatRanges.
func (r *replay) restrict(at string) {
	old := r.readRequest
	r.readRequest = &v1.ReadRequest{Topic: old.Topic, Filter: old.Filter, ReadCommitted: old.ReadCommitted, Ranges: strings.Split(at, ","), Announce: true}
	r.request = r.readRequest
}

func (r *replay) formatRanges(of ranges) string {
	return strings.Join(r.times.AppendTo(operations.FormatRanges(of)), ",")
}

// keepsPartitions reports whether records go to the partition that they came from. With another partition count, their keys belong elsewhere.
func (r *replay) keepsPartitions(source, target *v1.TopicDescription) bool {
	return r.partitioning == "keep" || r.partitioning == "auto" && len(source.Partitions) == len(target.GetPartitions())
}

// wants reports whether a record belongs to the selection.
func (r *replay) wants(m *v1.Record) bool {
	return r.selected == nil || r.selected[recordPosition{m.GetPartition(), m.GetOffset()}]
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

// replayCount counts the records for each destination topic.
type replayCount struct {
	*replay
	counts   map[string]int64
	headers  map[string]bool // those whose values may be names of topics
	records  int64
	unstable int64            // offsets that open transactions hide
	highest  map[string]int32 // source partition, by destination
}

// Send implements connect.ServerStream.
func (p *replayCount) Send(msg any) error {
	m := msg.(*v1.ReadResponse)
	if m.Progress != nil {
		p.applyProgress(m.Progress)
		p.unstable = m.Progress.GetUnstableOffsets()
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
	p.highest[target] = max(p.highest[target], m.Record.GetPartition())
	return nil
}

// maybeTopic guesses whether a header value is a topic name. It excludes numbers and dates.
func maybeTopic(s string) bool {
	return topicname.IsLegal(s) && strings.ContainsFunc(s, func(c rune) bool { return c >= 'A' })
}

// replayRecords plans to produce records again.
func replayRecords(v *visit) (*plan, error) {
	name := v.topic()
	v.Title = "Replay records from " + name
	v.ReplayID = cmp.Or(v.get("id"), rand.Text())
	v.r.Form.Set("id", v.ReplayID)
	source, err := v.describeTopic(name)
	if err != nil {
		return nil, err
	}
	// The new preview of an interrupted replay covers only the remaining records.
	if at := latestPosition(v.outcome.Replay, v.r.PostForm.Get("at")); at != "" {
		v.r.Form.Set("at", at)
	}
	r, err := v.replayOf(source)
	if err != nil {
		return nil, err
	}
	pinned := v.pinned
	var targets map[string]*v1.TopicDescription
	editor := &part{Heading: "Destination"}
	if pinned == nil {
		pinned, targets, err = v.previewReplay(r, source, editor)
	} else {
		targets, _, err = v.lookUpTopics(pinned["target"]...)
	}
	if editor.Form == nil {
		editor = nil
	}
	if err != nil || !pinned.Has("target") {
		v.include(editor)
		return nil, err
	}
	run := &replayRun{replay: r, v: v, targets: map[string]bool{}}
	depends := dependencies{}.onTopic(name, source.Id)
	for _, target := range pinned["target"] {
		t := targets[target]
		run.targets[target] = r.keepsPartitions(source, t)
		depends.onTopic(target, t.GetId()).on("the partitions of topic "+target, len(t.GetPartitions()), run.targets[target])
	}
	records, _ := strconv.Atoi(pinned.Get("records"))
	button := "Replay " + plural(records, "record")
	if !r.done {
		button += " and the uncounted rest"
	}
	button += " to " + topicList(pinned["target"])
	return &plan{
		button: button, editor: editor, pinned: pinned, depends: depends, next: topicPage(name, ""),
		apply: func(context.Context) error { return run.run() },
	}, checkUnprotected(pinned["target"]...)
}

func topicList(names []string) string {
	if len(names) > 3 {
		return strings.Join(names[:2], ", ") + " and " + plural(len(names)-2, "more topic")
	}
	return strings.Join(names, ", ")
}

// previewReplay puts the form into editor, and counts the records for each topic. It pins the offsets, so that later records are not replayed.
func (v *visit) previewReplay(r *replay, source *v1.TopicDescription, editor *part) (pinned url.Values, targets map[string]*v1.TopicDescription, err error) {
	if c := v.outcome.Replay; c != nil {
		v.add("").Lines = r.retries(c.Failed)
	}
	p := &replayCount{replay: r, counts: map[string]int64{}, headers: map[string]bool{}, highest: map[string]int32{}}
	r.readRequest.Progress = true
	ctx, cancel := context.WithTimeout(v.r.Context(), previewTimeout)
	defer cancel()
	if err = v.Server.Call(ctx, v1.RecordServiceReadProcedure, nil, p); err != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, nil, err
	}
	pinned = url.Values{"at": {r.formatRanges(p.initial)}}
	if p.undecoded > 0 {
		pinned.Set("undecoded", "previewed")
	}
	if warning := p.warning(); warning != "" {
		v.add("").addLine("caution", link{warning, ""})
	}
	if missing := len(r.selected) - int(p.records); missing > 0 && p.done && v.get("at") == "" {
		v.add("").addLine("caution", link{plural(missing, "selected record") + " not found in the topic.", ""})
	}
	if p.unstable > 0 {
		v.add("").addLine("caution", link{"Open transactions hold back " + plural(int(p.unstable), "offset") + ", which will not be replayed.", ""})
	}
	if lines := waitingCaution(source); lines != nil {
		v.add("").Lines = lines
	}
	if p.records == 0 {
		v.showNoMatches(p)
		return nil, nil, nil
	}
	where := v.add("")
	where.addLine("", link{plural(int(p.records), "record") + " selected from ", ""}, link{source.Name, topicPage(source.Name, "")}, link{".", ""})
	if !p.done {
		where.addLine("caution", link{fmt.Sprintf("Counting stopped after %v. The remaining matches will also be replayed.", previewTimeout), ""})
	}
	editor.Form = v.replayForm(p)
	if r.into != "" && r.header != "" {
		return nil, nil, invalid("enter either a destination topic or a header, not both")
	}
	if r.into == "" && r.header == "" {
		return nil, nil, nil
	}
	targets, _, err = v.lookUpTopics(topicsOf(p.counts)...)
	if err != nil {
		return nil, nil, err
	}
	v.include(p.destinations(source, targets, v.allowed(topicsOf(p.counts)...), pinned))
	return pinned, targets, nil
}

// showNoMatches distinguishes an empty selection from a count that has timed out before its first match.
func (v *visit) showNoMatches(p *replayCount) {
	result := v.add("")
	if p.done {
		result.addLine("empty", link{"No records to replay.", ""})
		if p.unstable == 0 {
			result.Replayed = v.ReplayID
		}
		return
	}
	result.Banner = &banner{warn, "Count incomplete", fmt.Sprintf("No record has matched within %v, but not all were read.", previewTimeout)}
	if at := p.formatRanges(p.remaining); at != "" {
		v.r.Form.Set("at", at)
	}
	result.Form = v.replayForm(p)
	result.Form.Button = "Continue counting"
}

// destinations shows what happens to the records for each topic. It pins the topics that receive theirs, and the number of these records.
func (p *replayCount) destinations(source *v1.TopicDescription, targets map[string]*v1.TopicDescription, may allowed, pinned url.Values) *part {
	preview := &part{Heading: "Plan", Table: &table{Head: head("Destination topic", "Records#", "Note")}}
	var records int64
	for _, name := range slices.Sorted(maps.Keys(p.counts)) {
		t := targets[name]
		keeps := p.keepsPartitions(source, t)
		note := cell{Class: "bad"}
		switch {
		case name == "":
			note.Text = "Skipped: missing header " + p.header
		case t == nil:
			note.Text = "Skipped: topic not found or not authorized"
		case protectedTopics[name] != "":
			note.Text = "Skipped: internal topic"
		case !may.with(name, "WRITE"):
			note.Text = "Skipped: no WRITE permission"
		case keeps && int(p.highest[name]) >= len(t.Partitions):
			note.Text = fmt.Sprintf("Skipped: the topic has no partition %d", p.highest[name])
		default:
			note = text("Same partitions, keys, values and headers; new timestamps")
			if !keeps {
				note.Text = "Same keys, values and headers; new timestamps. Partitions are chosen by key, as by the Java producer"
			}
			records += p.counts[name]
			pinned.Add("target", name)
		}
		if note.Class == "bad" && topicname.IsLegal(name) {
			pinned.Add("skipped", name)
		}
		preview.Table.addRow(cell{Text: name, To: topicPage(name, "")}, number(p.counts[name]), note)
	}
	pinned.Set("records", strconv.FormatInt(records, 10))
	preview.addLine("faint", link{"Offsets: " + shortened(strings.Join(operations.FormatRanges(p.initial), ", "), shortValue) + ". Later records are not replayed.", ""})
	if p.times != nil && p.times.Start > 0 {
		preview.addLine("faint", link{"From " + describeTime(time.UnixMilli(p.times.Start)) + ".", ""})
	}
	if p.times != nil && p.times.End < math.MaxInt64 {
		preview.addLine("faint", link{"To " + describeTime(time.UnixMilli(p.times.End-1)) + ".", ""})
	}
	if p.readRequest.ReadCommitted {
		preview.addLine("faint", link{"Aborted records are omitted, and each partition ends at its first open transaction.", ""})
	} else {
		preview.addLine("faint", link{"Any selected records of aborted or open transactions become committed records.", ""})
	}
	return preview
}

func topicsOf(counts map[string]int64) (topics []string) {
	for _, t := range slices.Sorted(maps.Keys(counts)) {
		if topicname.IsLegal(t) {
			topics = append(topics, t)
		}
	}
	return topics
}

func (v *visit) replayForm(p *replayCount) *form {
	f := &form{To: v.r.URL.EscapedPath(), Button: "Preview", Post: len(v.get("at")) > maxRangesBytes || len(v.r.Form["record"]) > retriesPerLink}
	for _, name := range append([]string{"record", "at", "from", "to", "partition", "filter"}, when(v.get("at") != "", "id")...) {
		f.Fields = append(f.Fields, hidden(name, v.r.Form[name]...)...)
	}
	p.headers[""] = true
	p.headers[p.header] = true
	isolation := "read_uncommitted"
	if p.readRequest.ReadCommitted {
		isolation = "read_committed"
	}
	f.Fields = append(f.Fields, field{Name: "into", Label: "Destination topic", Class: "grow", Value: p.into, Choices: v.topicSuggestions()},
		field{Name: "header", Label: "Or take the topic from a header", Kind: "choice", Value: p.header, Choices: slices.Sorted(maps.Keys(p.headers))},
		field{Name: "partitioning", Label: "Partitions", Kind: "choice", Value: p.partitioning, Choices: []string{"auto", "keep", "key"}, Labels: partitioningLabels},
		field{Name: "isolation", Label: "Isolation", Kind: "choice", Value: isolation, Choices: isolationLevels})
	return f
}
