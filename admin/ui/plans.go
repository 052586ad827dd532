package ui

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/plans"
)

// Every change goes through a plan:
//
//  1. A planner reads the form, makes the API's dry run, which is also the command line's, and adds the preview to the page. It pins what
//     it has resolved, such as the offsets of "latest", and names the state that the plan depends on, such as topic IDs.
//  2. The confirmation carries these in a ticket, so that any node can apply it.
//  3. That node claims the ticket in the ledger (package plans). A second confirmation waits for the first, and shows its outcome.
//  4. It runs the planner with the pinned values, and applies the plan if its dependencies are unchanged. Otherwise it shows a new preview,
//     as it does if the ledger cannot tell whether the plan has been applied.
//
// An edit of the previewed form withdraws the confirmation (forms.js), and the page after it names the change (plan_result.go).
//
// Kafka's requests are not conditional, so a change by another client between the two halves of step 4 goes unnoticed.
// Tickets are not signed: editing one achieves nothing that its user could not do with the API.

const (
	claimTimeout  = 10 * time.Second // for another request that is applying the same plan
	claimInterval = 100 * time.Millisecond
	applyTimeout  = time.Minute
	// maxRequestRows is the number of partitions that fit into one request of the API, with the longest topic names.
	maxRequestRows = 2000
)

// planner previews a change. It has no side effects, and returns nil if there is nothing to apply. For a confirmation, visit.pinned has the
// values that it has pinned.
type planner func(*visit) (*plan, error)

// plan is a change that is ready to be applied.
type plan struct {
	button   string // of the confirmation; empty if the form itself is the confirmation, see visit.withTicket
	additive bool   // it removes nothing
	denied   bool   // the user has followed a link, and is not authorized
	pinned   url.Values
	depends  dependencies
	editor   *part // the form, shown with the preview and after a failure; may be nil
	// apply makes the change. Its context outlives the browser's connection.
	apply func(context.Context) error
	next  string // the page that shows the effect; apply may replace it with visit.outcome
	done  string // names the change there, as in "Topic orders created"; apply may replace it too
}

// dependencies has a digest of each state that a plan relies on, by a name that the user understands.
type dependencies map[string]string

// on adds values, which JSON must be able to encode, to a dependency.
func (d dependencies) on(name string, values ...any) dependencies {
	d[name] = digest(d[name], values)
	return d
}

func (d dependencies) onTopic(name, id string) dependencies { return d.on("the ID of topic "+name, id) }

// differences returns the names of the dependencies that are not the same in both.
func (d dependencies) differences(other dependencies) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(d)), maps.Keys(other))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return d[name] == other[name] })
}

func digest(values ...any) string {
	sum := sha256.New()
	_ = json.NewEncoder(sum).Encode(values) // see dependencies.on
	return fmt.Sprintf("%.12x", sum.Sum(nil))
}

// outcome is what the ledger keeps of a plan that was applied or interrupted.
type outcome struct {
	Next    string            `json:",omitempty"`
	Done    string            `json:",omitempty"`
	Offsets []string          `json:",omitempty"` // of a reset, if they do not fit into Next
	Report  *part             `json:",omitempty"` // shown in place of a redirect to Next
	Replay  *replayCheckpoint `json:",omitempty"` // set until a replay is complete
}

// confirmation is the state of a request that applies a plan.
type confirmation struct {
	pinned  url.Values // nil for a preview
	claim   plans.Entry
	outcome outcome
	// outdated is set if the rest of an interrupted plan needs a new preview.
	outdated bool
}

// change returns the view that previews and applies a planner's plans.
func change(prepare planner) view {
	return func(v *visit) error {
		if v.r.PostForm.Has(ticketField) {
			return v.confirm(prepare)
		}
		p, err := prepare(v)
		if err != nil || p == nil {
			return err
		}
		if p.button == "" && v.r.Method == http.MethodPost { // from a script, or a page of an earlier release
			return v.apply(p)
		}
		return v.offer(p)
	}
}

// offer adds the confirmation to a preview.
func (v *visit) offer(p *plan) error {
	defer v.include(p.editor)
	switch {
	case p.denied:
		v.add("").addLine("empty", link{"You are not authorized to perform this action.", ""})
	case p.button != "":
		t := ticket{ID: v.Plans.Issue(v.principal), Input: v.r.Form, Pinned: p.pinned, Depends: p.depends}.encode()
		if len(t) > maxTicketBytes {
			return invalid("the change is too large for the console: split it, or use the command line")
		}
		f := v.ticketForm(t, p.button)
		f.Danger = !p.additive
		f.Confirms = true
		if v.r.Method == http.MethodPost {
			f.Back = cmp.Or(p.next, v.Parent.To)
		}
		v.add("").Form = f
	}
	return nil
}

// confirm applies the plan of a ticket, unless it has been applied or is out of date.
func (v *visit) confirm(prepare planner) error {
	t, err := v.readTicket()
	if err != nil {
		return err
	}
	v.awaitClaim(t)
	if v.claim.State == plans.Applied || v.claim.State == plans.Busy {
		v.showEarlierAttempt()
		return nil
	}
	release := v.Plans.Hold(v.claim)
	defer release()
	blank := v.page
	v.pinned = t.Pinned
	p, err := prepare(v)
	obstacle := v.obstacle(t, p, err)
	if obstacle == nil {
		v.Parts = nil
		return v.apply(p)
	}
	v.page = blank
	v.pinned = nil
	v.status = http.StatusConflict
	v.add("").Banner = obstacle
	v.include(v.outcome.Report)
	p, err = prepare(v)
	if err != nil {
		obstacle.Text = "" // the page shows the error
	}
	// A double click cancels the first request, whose lookups then fail. The second must still be able to apply the plan.
	if err != nil || p == nil || v.r.Context().Err() != nil {
		v.Plans.Update(v.claim, plans.Open)
		return err
	}
	v.Plans.Update(v.claim, plans.Unknown) // only its successor may be applied
	return v.offer(p)
}

func (v *visit) awaitClaim(t ticket) {
	submitted := maps.Clone(v.r.Form)
	submitted.Del("password") // the digest is sent to another node, and is fast to guess from
	content := digest(v.r.URL.Path, t.Pinned, submitted)
	deadline := time.Now().Add(claimTimeout)
	for {
		v.claim = v.Plans.Claim(t.ID, v.principal, content)
		if v.claim.State != plans.Busy || time.Now().After(deadline) || v.r.Context().Err() != nil {
			_ = json.Unmarshal(v.claim.Result, &v.outcome) // empty for a new plan
			return
		}
		time.Sleep(claimInterval)
	}
}

func (v *visit) showEarlierAttempt() {
	v.Title = "Repeated confirmation"
	p := v.add("")
	if v.claim.State == plans.Busy {
		v.status = http.StatusConflict
		p.Banner = &banner{warn, "In progress", "Another request is applying this change. If its node has failed, you can continue within a minute."}
		p.Form = &form{To: v.r.URL.EscapedPath(), Post: true, Button: "Check again"}
		for name, values := range v.r.PostForm {
			if name != "password" {
				p.Form.Fields = append(p.Form.Fields, hidden(name, values...)...)
			}
		}
		return
	}
	p.Banner = &banner{good, "Already applied", "This change was applied once, and has not been repeated."}
	if v.r.PostForm.Has("password") {
		p.Banner = &banner{warn, "Already applied", "The password that you first submitted with this form was set. If you have edited it since, set it again."}
	}
	p.addLine("", link{"Show the result", v.outcome.Next})
	if report := v.outcome.Report; report != nil {
		v.ReplayID = report.Replayed
		v.include(report)
	}
}

// obstacle explains why a ticket cannot be applied, given the planner's result for it. It returns nil if it can.
func (v *visit) obstacle(t ticket, p *plan, err error) *banner {
	title := "Not applied"
	if v.claim.State == plans.Unknown {
		title = "Not applied now, but possibly by an earlier confirmation"
	}
	switch {
	case err != nil:
		return &banner{warn, title, "The previewed change is no longer valid: " + errorText(err)}
	case p == nil:
		return &banner{warn, title, "The previewed change is no longer possible or needed."}
	}
	if changed := p.depends.differences(t.Depends); len(changed) > 0 {
		return &banner{warn, title, "Changed since the page was shown: " + shortened(strings.Join(changed, "; "), shortValue) + ". Review and confirm again."}
	}
	if v.claim.State == plans.Unknown {
		return &banner{warn, title, "The page was submitted before, or has expired, or its node has stopped. Confirming again can repeat what was already done."}
	}
	return nil
}

// apply makes a change, and records its outcome.
func (v *visit) apply(p *plan) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), applyTimeout)
	defer cancel()
	v.Errors = nil
	v.outcome.Next = p.next
	v.outcome.Done = p.done
	err := p.apply(ctx)
	switch {
	case v.outdated:
		v.saveOutcome(plans.Unknown)
	case v.outcome.Replay != nil:
		v.saveOutcome(plans.Open)
	case err == nil && len(v.Errors) == 0:
		if v.outcome.Report == nil {
			v.announceResult()
			v.redirectTo = v.outcome.Next
		}
		v.saveOutcome(plans.Applied)
	default: // a part of it may have been applied
		v.saveOutcome(plans.Unknown)
		v.include(p.editor)
	}
	v.include(v.outcome.Report)
	return err
}

// saveOutcome reports whether the request still held its claim.
func (v *visit) saveOutcome(state plans.State) bool {
	v.claim.Result, _ = json.Marshal(v.outcome) // it has only strings and numbers
	return v.Plans.Update(v.claim, state)
}

// calling returns the apply function of a plan that is a single call of the API.
func (v *visit) calling(procedure string, request proto.Message) func(context.Context) error {
	return func(ctx context.Context) error {
		response, err := invokeContext[proto.Message](ctx, v, procedure, request)
		if partial, ok := response.(interface{ GetErrors() []*v1.Error }); ok {
			v.errors(partial.GetErrors())
		}
		return err
	}
}

// dryRun invokes a copy of a request that has its field dry_run set.
func dryRun[A proto.Message](v *visit, procedure string, request proto.Message) (A, error) {
	m := proto.Clone(request).ProtoReflect()
	m.Set(m.Descriptor().Fields().ByName("dry_run"), protoreflect.ValueOfBool(true))
	return invoke[A](v, procedure, m.Interface())
}
