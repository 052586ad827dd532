package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/text/timetext"
	"github.com/streambus/streambus/internal/text/topicname"
)

// A replay runs within its request, and so under the user's limits and credential. After each batch, it saves a checkpoint in two places:
//   - The ledger. Submitting the same ticket again, on any node, continues exactly there.
//   - The page, as a button that submits the ticket with the remaining ranges. If a node has failed, these get a new preview.
//     replay.js keeps the last button in the browser, for when the page has been closed.

const (
	replayBatch    = 500     // records that are written at a time
	replayBytes    = 8 << 20 // and their bytes
	maxFailures    = 500     // further failed records stop a request
	maxRetries     = 5000    // failed records that a checkpoint keeps; earlier ones are only on the pages that reported them
	retriesPerLink = 200     // fit into the 8 KiB of a request line in nginx
)

// replayCheckpoint is the progress of a replay.
type replayCheckpoint struct {
	Remaining         string // ranges, as in the field "at"
	Produced, Skipped int
	Failures          int
	Failed            []string // partition:offset
}

// latestPosition returns the remaining ranges of a checkpoint or of a resume button, whichever is further ahead. Both are optional.
func latestPosition(saved *replayCheckpoint, button string) string {
	if saved == nil || button != "" && countOffsets(button) < countOffsets(saved.Remaining) {
		return button
	}
	return cmp.Or(saved.Remaining, "0:0-0")
}

// countOffsets returns 0 for malformed ranges, which the read rejects.
func countOffsets(at string) int64 {
	offsets, _, _ := timetext.CutRange(strings.Split(at, ","))
	spans, _ := operations.ParseRanges(offsets)
	return offsetCount(spans)
}

// replayRun produces the selected records in batches, and reports the result of each batch on the page.
type replayRun struct {
	*replay
	*replayCheckpoint
	v         *visit
	targets   map[string]bool // by topic, whether records keep their partitions
	batch     []*v1.Record
	positions []string // source partition:offset of each record in the batch
	bytes     int
	skipped   int   // since the checkpoint
	failures  int   // of this request
	unlinked  int   // batches since the last resume button
	last      error // of a failed record
	stopped   error // of Send, whose caller may ignore one
}

// run replays the remaining records. It leaves visit.outcome.Replay set if there still are some.
func (r *replayRun) run() error {
	v := r.v
	r.replayCheckpoint = cmp.Or(v.outcome.Replay, &replayCheckpoint{Remaining: v.pinned.Get("at")})
	v.outcome.Replay = r.replayCheckpoint
	if err := v.begin(); err != nil {
		return err
	}
	// Errors of writes to the page are ignored, because they also cancel the read.
	_ = v.send("resume form", v.ticketForm(v.r.PostForm.Get(ticketField), ""))
	_ = r.resumeLine("Close this page to stop the replay. If it is interrupted, resume from the last line.")
	r.showRetries(r.Failed)
	var err error
	if r.Remaining != "" {
		r.restrict(r.Remaining)
		err = v.Server.Call(v.r.Context(), v1.RecordServiceReadProcedure, nil, r) // its last message is a progress, which writes the last batch
	}
	r.end(cmp.Or(r.stopped, err))
	return nil
}

// Send implements connect.ServerStream.
func (r *replayRun) Send(msg any) error {
	switch m := msg.(*v1.ReadResponse); {
	case r.stopped != nil:
	case m.Progress != nil:
		r.stopped = r.onProgress(m.Progress)
	default:
		r.stopped = r.onRecord(m.Record)
	}
	return r.stopped
}

func (r *replayRun) onProgress(p *v1.ReadProgress) error {
	if p.GetUndecoded() > 0 && !r.v.pinned.Has("undecoded") { // the filter would select other records than in the preview
		return r.needsPreview("cannot decode " + p.GetDecodeError())
	}
	if gap := p.Skipped; gap != nil && gap.Reason != "deleted" { // the offsets now belong to other records
		return r.needsPreview("topic " + gap.Message)
	}
	r.applyProgress(p)
	return r.write()
}

// needsPreview returns the error that stops a replay at something that its preview has not shown.
func (r *replayRun) needsPreview(reason string) error {
	r.v.outdated = true
	return errors.New(reason + "; resume to preview the rest")
}

func (r *replayRun) onRecord(record *v1.Record) error {
	target := r.target(record)
	keepsPartition, planned := r.targets[target]
	if r.wants(record) && !planned && topicname.IsLegal(target) && !slices.Contains(r.v.pinned["skipped"], target) { // the count was incomplete
		return cmp.Or(r.write(), r.needsPreview("topic "+target+" was not in the preview"))
	}
	r.advance(record)
	if !r.wants(record) {
		return nil
	}
	if !planned {
		r.skipped++
		return nil
	}
	duplicate := &v1.Record{Topic: target, Key: record.Key, Value: record.Value, Headers: record.Headers}
	if keepsPartition {
		duplicate.Partition = record.Partition
	}
	r.batch = append(r.batch, proto.CloneOf(duplicate))
	r.positions = append(r.positions, fmt.Sprintf("%d:%d", record.GetPartition(), record.GetOffset()))
	r.bytes += proto.Size(duplicate)
	if len(r.batch) >= replayBatch || r.bytes >= replayBytes {
		return r.write()
	}
	return nil
}

// transientCodes are the errors after which an unwritten batch stays among the remaining records. After others, the replay must get past it.
var transientCodes = []connect.Code{connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled, connect.CodeUnauthenticated}

// write produces the batch, which may be empty, and saves a checkpoint. Closing the page does not interrupt it, so that the outcome is known.
func (r *replayRun) write() error {
	if err := context.Cause(r.v.r.Context()); err != nil {
		return err
	}
	if len(r.batch) == 0 {
		return r.save()
	}
	ctx := context.WithoutCancel(r.v.r.Context())
	response, err := invokeContext[*v1.ProduceResponse](ctx, r.v, v1.RecordServiceProduceProcedure, &v1.ProduceRequest{Records: r.batch})
	if err == nil {
		return r.report(response.Records)
	}
	return r.failBatch(err)
}

func (r *replayRun) failBatch(err error) error {
	failure := rpc.Error(err)
	detail := rpc.DetailOf(failure)
	if slices.Contains(transientCodes, failure.Code()) && !detail.GetMayBeStored() {
		return err
	}
	return r.report(slices.Repeat([]*v1.Acknowledgement{{Error: detail}}, len(r.batch)))
}

func (r *replayRun) save() error {
	r.Remaining = r.formatRanges(r.remaining)
	r.Skipped += r.skipped
	r.skipped = 0
	saved := r.v.saveOutcome(plans.Claimed)
	if !saved && r.Remaining != "" {
		return errors.New("cannot save the progress: the node of the preview has stopped, or another request has resumed the replay")
	}
	return nil
}

// report saves and prints the outcome of the batch. The links to failed records come first, because the checkpoint is past them, and any
// line may be the page's last. report fails, which stops the replay, if no record was written or too many have failed.
func (r *replayRun) report(results []*v1.Acknowledgement) error {
	var failed []string
	for i, a := range results {
		if a.Error != nil {
			failed = append(failed, r.positions[i])
			r.last = errors.New(a.Error.Message)
		}
	}
	r.Produced += len(results) - len(failed)
	r.Failures += len(failed)
	r.failures += len(failed)
	r.Failed = append(r.Failed, failed...)
	r.Failed = r.Failed[max(len(r.Failed)-maxRetries, 0):]
	progress := fmt.Sprintf("%s produced, %s to %s", plural(r.Produced, "record"), r.positions[0], r.positions[len(results)-1])
	r.batch = r.batch[:0]
	r.positions = r.positions[:0]
	r.bytes = 0
	err := r.save()
	r.showRetries(failed)
	if err != nil || len(failed) == len(results) || r.failures > maxFailures {
		return cmp.Or(err, r.last)
	}
	r.unlinked++
	if r.unlinked*maxRangesBytes < len(r.Remaining) { // keeps the page of a topic with many partitions small
		return nil
	}
	r.unlinked = 0
	return r.resumeLine(progress)
}

func (r *replayRun) resumeLine(text string) error {
	return r.v.send("resume line", struct{ Text, Remaining string }{text, r.Remaining})
}

// retries links to previews for records that were not acknowledged.
func (r *replay) retries(positions []string) (lines []line) {
	for chunk := range slices.Chunk(positions, retriesPerLink) {
		to := buildURL(topicPage(r.readRequest.Topic, "/replay"), "into", r.into, "header", r.header, "partitioning", r.partitioning, "record", strings.Join(chunk, " "))
		lines = append(lines, line{"retry", []link{{plural(len(chunk), "record") + " not acknowledged: ", ""}, {"retry", to}}})
	}
	return lines
}

func (r *replayRun) showRetries(positions []string) {
	for _, l := range r.retries(positions) {
		_ = r.v.send("line", l)
	}
}

// end reports the outcome of the replay.
func (r *replayRun) end(err error) {
	v := r.v
	report := &part{}
	if warning := r.warning(); warning != "" {
		report.addLine("caution", link{warning, ""})
	}
	if r.Skipped > 0 {
		report.addLine("", link{plural(r.Skipped, "record") + " skipped as planned.", ""})
	}
	var reasons []string
	if err := cmp.Or(err, r.last); err != nil {
		reasons = append(reasons, rpc.DetailOf(rpc.Error(err)).Message)
	}
	if r.Failures > 0 {
		reasons = append(reasons, plural(r.Failures, "record")+" failed")
	}
	previewed, _ := strconv.Atoi(v.pinned.Get("records"))
	if missing := previewed - r.Produced - r.Failures; missing > 0 && r.Remaining == "" {
		reasons = append(reasons, plural(missing, "selected record")+" not found in the topic")
	}
	produced := plural(r.Produced, "record") + " produced to " + topicList(v.pinned["target"]) + ". "
	if len(reasons) == 0 && r.Remaining == "" {
		report.addLine("good", link{"Done: " + produced, ""}, link{"Back to records", v.outcome.Next})
	} else {
		report.addLine("bad", link{"Replay incomplete: " + strings.Join(reasons, "; ") + ". " + produced, ""})
	}
	if r.Remaining == "" {
		report.Replayed = v.ReplayID
	}
	_ = v.send("part", report)
	if r.Remaining == "" {
		report.Lines = append(report.Lines, r.retries(r.Failed)...)
		v.outcome.Report = report
		v.outcome.Replay = nil
	} else {
		_ = r.resumeLine("Some records remain.")
	}
	_ = v.send("end", &v.page)
}
