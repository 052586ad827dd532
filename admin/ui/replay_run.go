package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/cli"
)

// A replay runs within its request, and so under the user's limits and credential. After each batch, it saves a checkpoint in two places:
//   - The ledger. Submitting the same ticket again, on any node, continues exactly there. A cookie leads back to it after the page was closed.
//   - The page, as a button that submits the ticket with the remaining ranges. If the ledger's node has failed, these get a new preview.

const (
	replayBatch    = 500     // records that are written at a time
	replayBytes    = 8 << 20 // and their bytes
	maxFailures    = 500     // further failed records stop a request
	maxRetries     = 5000    // failed records that a checkpoint keeps; earlier ones are only on the pages that reported them
	retriesPerLink = 200     // fit into the 8 KiB of a request line in nginx
	replayCookie   = "streambus-replay"
)

// replayCheckpoint is the progress of a replay.
type replayCheckpoint struct {
	Ticket            string
	Remaining         string // ranges, as in the field "at"
	Produced, Skipped int
	Failures          int
	Failed            []string // partition:offset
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
	skipped   int // since the checkpoint
	failures  int // of this request
	unlinked  int // batches since the last resume button
	last      error
}

// run replays the remaining records. It leaves visit.outcome.Replay set if there still are some.
func (r *replayRun) run() error {
	v := r.v
	r.replayCheckpoint = cmp.Or(v.outcome.Replay, &replayCheckpoint{Ticket: v.r.PostForm.Get(ticketField), Remaining: v.pinned.Get("at")})
	v.outcome.Replay = r.replayCheckpoint
	http.SetCookie(v.w, &http.Cookie{
		Name: replayCookie, Value: v.claim.ID, Path: v.r.URL.EscapedPath(), MaxAge: 7 * 24 * 3600, HttpOnly: true, Secure: v.r.TLS != nil, SameSite: http.SameSiteLaxMode,
	})
	if err := v.begin(); err != nil {
		return err
	}
	// Errors of writes to the page are ignored, because they also cancel the read.
	_ = v.send("resume form", v.ticketForm(r.Ticket, ""))
	_ = r.resumeLine("Close this page to stop the replay. If it is interrupted, resume from the last line.")
	r.showRetries(r.Failed)
	var err error
	if r.Remaining != "" {
		r.restrict(r.Remaining)
		err = v.Server.Call(v.r.Context(), v1.RecordServiceReadProcedure, nil, r) // its last message is a progress, which writes the last batch
	}
	r.end(err)
	return nil
}

// Send implements connect.ServerStream.
func (r *replayRun) Send(msg any) error {
	m := msg.(*v1.ReadResponse)
	if m.Progress != nil {
		if m.Progress.GetUndecoded() > 0 && !r.v.pinned.Has("undecoded") { // the filter would select other records than in the preview
			return errors.New("cannot decode " + m.Progress.GetDecodeError())
		}
		if gap := m.Progress.Skipped; gap != nil && gap.Reason != "deleted" { // the offsets now belong to other records
			return errors.New("topic " + gap.Message)
		}
		r.applyProgress(m.Progress)
		return r.write()
	}
	record := m.Record
	span := r.remaining[record.GetPartition()]
	r.remaining[record.GetPartition()] = cli.OffsetRange{Start: record.GetOffset() + 1, End: span.End}
	if !r.wants(record) {
		return nil
	}
	target := r.target(record)
	keepsPartition, planned := r.targets[target]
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

// transientCodes are the errors after which a batch stays among the remaining records. After others, the replay must get past it.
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
	if slices.Contains(transientCodes, rpc.Error(err).Code()) {
		return err
	}
	return r.report(slices.Repeat([]*v1.Acknowledgement{{Error: rpc.DetailOf(rpc.Error(err))}}, len(r.batch)))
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
		lines = append(lines, line{"", []link{{plural(len(chunk), "record") + " not acknowledged: ", ""}, {"retry", to}}})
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
	if warning := r.warning(0); warning != "" {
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
	produced := plural(r.Produced, "record") + " produced. "
	if len(reasons) == 0 && r.Remaining == "" {
		report.addLine("good", link{"Done: " + produced, ""}, link{"Back to records", v.outcome.Next})
	} else {
		report.addLine("bad", link{"Replay incomplete: " + strings.Join(reasons, "; ") + ". " + produced, ""})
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

// offerResume shows this browser's last replay from the topic, if that is incomplete.
func (v *visit) offerResume() {
	cookie, err := v.r.Cookie(replayCookie)
	if err != nil || v.r.Method != http.MethodGet {
		return
	}
	if c := outcomeOf(v.Plans.Read(cookie.Value, v.principal)).Replay; c != nil {
		p := v.add("")
		p.Banner = &banner{warn, "Incomplete replay", "Your last replay from this topic has produced " + plural(c.Produced, "record") + ". A new one may repeat them."}
		p.Form = v.ticketForm(c.Ticket, "Resume the last replay")
	}
}
