package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/partition"
)

// tally adds up the partitions of the topics that a caller may see.
type tally struct {
	listed                                   []entry // partitions that are not current
	unread, deleted                          int64
	waiting, uncommitted, unassigned, silent int // partitions
	pending                                  int // partitions whose first unread record has not been found
	beyond                                   int // partitions whose committed offset is beyond the log end
	unmeasured                               int // partitions that may have more unread records than are counted
	oldest                                   *Partition
	stopped                                  [len(keyqueues.Stopped)]int // partitions with each such state of the look-ahead

	lag       int64
	counted   bool // lag includes a partition
	uncounted int
	// inexact is set if the lag of Kafka's tools, which `group list` shows, differs from Partition.Records.
	inexact bool
}

type entry struct {
	*Partition
	topic *Topic
}

// Report describes the group as of its sample.
func (g *Group) Report(req *diagnosis.Request) diagnosis.Report {
	d := &diagnosis.Diagnosis{State: g.State, Warning: g.Warning, Summary: g.Unavailable, OrderedByKey: g.ordered}
	r := diagnosis.Report{Diagnosis: d}
	sum := tally{inexact: g.Share || g.Unavailable != ""}
	for i := range g.Topics {
		t := &g.Topics[i]
		if !req.Hidden[t.Name] {
			r.Topics = append(r.Topics, t.Name)
			g.addTopic(d, &sum, t, req.AllPartitions)
		}
	}
	g.summarize(d, &sum, len(r.Topics) == len(g.Topics))
	for _, name := range g.Missing {
		if req.Hidden[name] {
			continue
		}
		r.Topics = append(r.Topics, name) // also if it is not listed: it would be, once the caller has hidden the others
		if len(d.MissingTopics) < diagnosis.MaxListed {
			d.MissingTopics = append(d.MissingTopics, name)
		}
	}
	if len(d.MissingTopics) > 0 {
		d.Note("it subscribes to a topic that does not exist")
	}
	if g.HasObjective() {
		d.ObjectiveMs = new(g.Objective.Wait.Milliseconds())
	}
	slices.SortStableFunc(sum.listed, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.rank(), a.rank()), cmp.Compare(b.wait(g.observedAt), a.wait(g.observedAt)), cmp.Compare(b.movedAt, a.movedAt))
	})
	for _, e := range sum.listed[:min(len(sum.listed), diagnosis.MaxListed)] {
		d.Partitions = append(d.Partitions, g.position(e))
	}
	if !sum.inexact {
		r.Totals = &diagnosis.Totals{Members: len(g.Members), Uncounted: sum.uncounted}
		if sum.counted {
			r.Totals.Lag = new(sum.lag)
		}
	}
	return r
}

func (p *Partition) rank() condition {
	if p.warns {
		return stuck + 1
	}
	return p.condition
}

func (g *Group) addTopic(d *diagnosis.Diagnosis, sum *tally, t *Topic, all bool) {
	if g.isUnused(t) && len(d.UnusedTopics) < diagnosis.MaxListed {
		d.UnusedTopics = append(d.UnusedTopics, t.Name)
	}
	if g.observedAt.Sub(t.DeletedAt) <= recent {
		sum.deleted += t.Deleted
	}
	for i := range t.Logs { // as in `group describe`, a partition that has never had a record omits nothing from the lag
		if !t.Logs[i].Responded || t.Logs[i].End > 0 {
			sum.uncounted++
		}
		if l := &t.Logs[i]; !l.Responded || l.End > l.Start {
			sum.unmeasured++
		}
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if l := &t.Logs[p.ID]; l.Responded && l.End > l.Start && p.Known() && !p.unplaced(l) {
			sum.unmeasured--
		}
		sum.addLag(p)
		if p.warns || (p.condition != current && g.State != diagnosis.NoMembers) {
			sum.add(entry{p, t})
		}
		if p.waitingSince != 0 {
			sum.unread += p.unread()
			sum.waiting++
			if sum.oldest == nil || p.waitingSince < sum.oldest.waitingSince {
				sum.oldest = p
			}
		}
		if state := slices.Index(keyqueues.Stopped[:], entry{p, t}.lookAhead()); state >= 0 {
			sum.stopped[state]++
		}
		d.RetentionNear = d.RetentionNear || p.expiring
		if all {
			d.AllPartitions = append(d.AllPartitions, g.position(entry{p, t}))
		}
	}
}

func (sum *tally) addLag(p *Partition) {
	switch {
	case p.Committed < 0 && p.End == 0 && p.Member != 0:
		sum.uncounted++
	case p.Committed >= 0 && p.Known():
		sum.uncounted -= int(min(p.End, 1))
		sum.counted = true
		sum.lag += p.Records
		sum.inexact = sum.inexact || p.Committed > p.End
	}
}

func (sum *tally) add(e entry) {
	sum.listed = append(sum.listed, e)
	switch {
	case !e.topic.Logs[e.ID].Described || e.Unconfirmed:
		sum.silent++
		return
	case e.Committed < 0:
		sum.uncommitted++
	case e.Committed > e.End:
		sum.beyond++
	case e.search == partition.SearchPending && e.waitingSince != 0:
		sum.pending++
	}
	if e.Member == 0 {
		sum.unassigned++
	}
}

// summarize omits the trend unless the tally is complete, because the trend covers all topics.
func (g *Group) summarize(d *diagnosis.Diagnosis, sum *tally, complete bool) {
	settled := (g.State == diagnosis.Current || g.State == diagnosis.UnusedOffsets) && !g.Warning
	if sum.oldest != nil && !settled {
		bound := ""
		if sum.oldest.predates() {
			bound = "at least "
		}
		wait := sum.oldest.wait(g.observedAt)
		unread := count(sum.unread, "unread record")
		if sum.unmeasured > 0 {
			unread = "≥ " + unread
		}
		d.Note("%s in %s, waiting for %s%s", unread, count(sum.waiting, "partition"), bound, diagnosis.Span(wait))
		if g.Warning && g.HasObjective() && wait > g.Objective.Wait {
			d.Summary += ", longer than the objective of " + diagnosis.Span(g.Objective.Wait)
		}
	}
	if period, growth, consumed := g.change(); complete && period > 0 && g.State == g.trend() {
		d.Note("%s arrive and %s are consumed per second", rate(max(consumed+growth, 0), period), rate(consumed, period))
		if g.State == diagnosis.CatchingUp {
			const maxEstimate = 999 * 24 * time.Hour // within the range of a time.Duration
			d.CatchUpSeconds = int64(min(float64(sum.unread)/float64(-growth)*period.Seconds(), maxEstimate.Seconds())) + 1
			d.Summary += ", about " + diagnosis.Span(time.Duration(d.CatchUpSeconds)*time.Second) + " to go"
		}
	}
	for i, state := range keyqueues.Stopped {
		if sum.stopped[i] > 0 {
			d.Note("%s", state.Explain(count(sum.stopped[i], "partition")))
		}
	}
	if d.RetentionNear {
		d.Note("retention is about to remove unread records")
	}
	if sum.deleted > 0 {
		d.Note("%s deleted unread", count(sum.deleted, "offset"))
	}
	if sum.uncommitted > 0 {
		d.Note("nothing is committed in %s", count(sum.uncommitted, "partition"))
	}
	if sum.beyond > 0 {
		d.Note("the committed offset is beyond the log end in %s", count(sum.beyond, "partition"))
	}
	if sum.unassigned > 0 && len(g.Members) > 0 {
		d.Note("no member is assigned to %s", count(sum.unassigned, "partition"))
	}
	if sum.pending > 0 {
		d.Note("the first unread record has not been found yet in %s", count(sum.pending, "partition"))
	}
	if sum.silent > 0 {
		d.Note("the brokers of %s did not respond", count(sum.silent, "partition"))
	}
	for _, departure := range g.Departures {
		departure.AgeSeconds = int64(g.observedAt.Sub(departure.At).Seconds())
		d.Departures = append(d.Departures, departure)
	}
	if len(sum.listed) > 0 && len(d.Departures) > 0 {
		d.Note("%s ago, %s", diagnosis.Span(g.observedAt.Sub(d.Departures[0].At)), d.Departures[0].String())
	}
}

func (g *Group) position(e entry) diagnosis.Position {
	p := diagnosis.Position{
		Topic: e.topic.Name, Partition: int32(e.ID), Offset: int64(e.next), Records: e.unread(), State: conditionStates[e.condition],
		DeletedOffsets: e.deleted, LookAhead: e.lookAhead(), Shared: g.Share,
	}
	l := &e.topic.Logs[e.ID]
	if e.unplaced(l) {
		p.Offset = -1
	}
	if e.Member != 0 {
		p.ClientID = g.Members[e.Member-1].ClientID
		p.Host = g.Members[e.Member-1].Host
	}
	if e.waitingSince != 0 {
		p.WaitSeconds = new(int64(e.wait(g.observedAt).Seconds()))
	}
	if e.Committed >= 0 {
		p.CommitAgeSeconds = new(int64(g.observedAt.Sub(e.movedAt).Seconds()))
	}
	if e.Fetch >= 0 {
		p.FetchOffset = new(int64(e.Fetch))
	}
	if l.Described && l.Producer >= 0 && e.waitingSince != 0 && e.next >= l.Stable {
		p.ProducerID = new(int64(l.Producer))
	}
	return p
}

func count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func rate(records int64, period time.Duration) string {
	perSecond := float64(records) / period.Seconds()
	if perSecond < 10 {
		return fmt.Sprintf("%.2g", perSecond)
	}
	return fmt.Sprintf("%.0f", perSecond)
}
