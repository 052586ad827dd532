package lag

import (
	"context"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxShareRequests limits the concurrent requests to share coordinators.
	maxShareRequests = 32
	// shareRefreshInterval is how long the start offset of a share partition is reused if it has no member or nothing to deliver.
	shareRefreshInterval = 30 * time.Second
)

type shareQuery struct {
	key   shares.Key
	group *Group
	of    *Partition
}

// queryShares fills in the start offsets of share partitions. A partition keeps its last one if its coordinator does not respond.
func (s *Sampler) queryShares(ctx context.Context, sample *Sample) {
	refresh := sample.At.Sub(s.sharesRefreshedAt) >= shareRefreshInterval
	if refresh {
		s.sharesRefreshedAt = sample.At
	}
	wanted := shareQueries(sample, refresh)
	if len(wanted) == 0 || s.o.Shares == nil {
		return
	}
	type response struct {
		shareQuery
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
			s.o.Shares(q.key, shares.Summarize{Key: q.key}, func(summary any, err error) { responses <- response{q, summary, err} })
		}
		select {
		case r := <-responses:
			if summary, ok := r.summary.(shares.Summary); ok && r.err == nil {
				r.group.Progress += r.of.Commit(sample.At, summary.Start, max(summary.CompleteCount, 0), kafkaproto.Timestamp(sample.At.UnixMilli()))
				r.of.Unconfirmed = false
			}
		case <-timer.C():
			return
		case <-ctx.Done():
			return
		}
	}
}

func shareQueries(sample *Sample, refresh bool) (wanted []shareQuery) {
	for i := range sample.Groups {
		g := &sample.Groups[i]
		if !g.Share {
			continue
		}
		for _, t := range g.Topics {
			for j := range t.Partitions {
				p := &t.Partitions[j]
				p.Unconfirmed = p.Unconfirmed || p.Committed < 0 || refresh || (len(g.Members) > 0 && p.Records > 0)
				if p.Unconfirmed {
					wanted = append(wanted, shareQuery{shares.Key{Group: g.Name, Topic: t.ID, Partition: int32(p.ID)}, g, p})
				}
			}
		}
	}
	return wanted
}
