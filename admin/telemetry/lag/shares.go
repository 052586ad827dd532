package lag

import (
	"context"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
)

const shareType = "share"

// maxShareRequests limits the concurrent requests to share coordinators.
const maxShareRequests = 32

// queryShares fills in the start offsets of share partitions. A partition keeps its last one if its coordinator does not respond, and also,
// between refreshes, if it has had no member or nothing to deliver.
func (s *Sampler) queryShares(ctx context.Context, image *controller.Image, all []observed, refresh bool) {
	if s.o.Shares == nil {
		return
	}
	var wanted []shareQuery
	for i := range all {
		g := &all[i]
		if g.Type != shareType {
			continue
		}
		for j := range g.others {
			wanted = g.addShareQueries(wanted, image, &g.others[j], refresh)
		}
	}
	if len(wanted) == 0 {
		return
	}
	type response struct {
		of      *Partition
		summary any
		err     error
	}
	responses := make(chan response, maxShareRequests)
	timer := s.o.Clock.NewTimer(timeout)
	defer timer.Stop()
	for pending := 0; pending+len(wanted) > 0; pending-- {
		for ; pending < maxShareRequests && len(wanted) > 0; pending++ {
			q := wanted[0]
			wanted = wanted[1:]
			s.o.Shares(q.key, shares.Summarize{Key: q.key}, func(summary any, err error) { responses <- response{q.of, summary, err} })
		}
		select {
		case r := <-responses:
			if summary, ok := r.summary.(shares.Summary); ok && r.err == nil {
				r.of.Committed = summary.Start
				r.of.uncommitted = summary.Start < 0
				r.of.completed = max(summary.CompleteCount, 0)
				r.of.positionUnknown = false
			}
		case <-timer.C():
			return
		case <-ctx.Done():
			return
		}
	}
}

type shareQuery struct {
	key shares.Key
	of  *Partition
}

func (g *observed) addShareQueries(wanted []shareQuery, image *controller.Image, t *Topic, refresh bool) []shareQuery {
	topic, _ := image.Topic(t.Name)
	known := g.before.otherTopic(t.Name)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		before := known.partition(p.ID)
		if before != nil {
			p.Committed = before.Committed
			p.uncommitted = before.uncommitted
			p.completed = before.completed
		}
		p.positionUnknown = before == nil || before.positionUnknown || before.uncommitted || refresh || (g.Members > 0 && before.Records > 0)
		if p.positionUnknown {
			wanted = append(wanted, shareQuery{shares.Key{Group: g.Name, Topic: topic.ID, Partition: int32(p.ID)}, p})
		}
	}
	return wanted
}
