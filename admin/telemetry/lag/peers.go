package lag

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// Diagnose returns the diagnosis of each group, from whichever node coordinates it.
func (s *Sampler) Diagnose(ctx context.Context, names []string) []*diagnosis.Diagnosis {
	ctx, cancel := context.WithTimeout(ctx, freshTimeout+timeout)
	defer cancel()
	image := s.o.Image()
	byNode := map[int32][]int{}
	for i, name := range names {
		node := coordinatorPartition(image, name).Leader
		byNode[node] = append(byNode[node], i)
	}
	all := make([]*diagnosis.Diagnosis, len(names))
	var wg sync.WaitGroup
	for node, indexes := range byNode {
		wg.Go(func() {
			req := diagnosis.Request{}
			for _, i := range indexes {
				req.Groups = append(req.Groups, names[i])
			}
			found, err := s.queryCoordinator(ctx, node, &req)
			for j, i := range indexes {
				switch {
				case errors.Is(err, extension.CoordinatorDiagnosis.ErrUnsupported):
					all[i] = diagnosis.Unavailable(fmt.Sprintf("its coordinator, node %d, runs an older release", node))
				case len(found) != len(indexes) || found[j] == nil:
					all[i] = coordinatorUnavailable
				default:
					all[i] = found[j]
				}
			}
		})
	}
	wg.Wait()
	return all
}

// coordinatorPartition returns the group's partition of __consumer_offsets, or one without a leader.
func coordinatorPartition(image *controller.Image, group string) *controller.Partition {
	topic, ok := image.Topic(kafkaproto.OffsetsTopic)
	if !ok || len(topic.Partitions) == 0 {
		return &controller.Partition{Leader: controller.NoLeader}
	}
	return topic.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(topic.Partitions)))]
}

func (s *Sampler) queryCoordinator(ctx context.Context, node int32, req *diagnosis.Request) ([]*diagnosis.Diagnosis, error) {
	switch node {
	case controller.NoLeader:
		return nil, kafkaproto.ErrCoordinatorNotAvailable
	case s.o.NodeID:
		return s.Serve(ctx, req), nil
	}
	var resp diagnosis.Response
	err := extension.CoordinatorDiagnosis.Do(ctx, requestor{s, node}, req, &resp)
	return resp.Diagnoses, err
}

type requestor struct {
	s    *Sampler
	node int32
}

// Request implements kmsg.Requestor.
func (r requestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.s.o.Ask(ctx, r.node, req)
}

// Serve handles the request of another node. It keeps the memos, and returns the diagnoses of groups that this node coordinates.
func (s *Sampler) Serve(ctx context.Context, req *diagnosis.Request) []*diagnosis.Diagnosis {
	s.memos.add(req.Memos, s.o.Clock.Now())
	if len(req.Groups) == 0 {
		return nil
	}
	sample := s.Fresh(ctx)
	found := make([]*diagnosis.Diagnosis, len(req.Groups))
	for i, name := range req.Groups {
		switch g := sample.Group(name); {
		case g != nil:
			found[i] = g.Diagnosis
		case sample.Incomplete:
			found[i] = coordinatorUnavailable
		default:
			found[i] = diagnosis.Unavailable("its coordinator has not examined it yet")
		}
	}
	return found
}

// sendMemos sends what this node has learned of its groups to the nodes that can succeed it as their coordinator. Healthy groups have no
// memo. A memo that has become empty is sent once more, and so revokes the last one.
func (s *Sampler) sendMemos(ctx context.Context) {
	image, sample := s.o.Image(), s.Last()
	requests, sizes, sent := map[int32]*diagnosis.Request{}, map[int32]int{}, map[string]bool{}
	for _, warning := range []bool{true, false} { // the request has a size limit
		for i := range sample.Groups {
			g := &sample.Groups[i]
			history := s.histories[g.Name]
			if history == nil || g.Diagnosis.Warning != warning {
				continue
			}
			memo := history.Memo(g.Name)
			if !memo.IsEmpty() {
				sent[g.Name] = true
			} else if !s.sentMemos[g.Name] {
				continue
			}
			encoded, _ := json.Marshal(memo) // it has only strings and numbers
			for _, node := range coordinatorPartition(image, g.Name).Replicas {
				if node == s.o.NodeID || !image.Active(node) || sizes[node]+len(encoded) > extension.CoordinatorDiagnosis.MaxRequestBytes/2 {
					continue
				}
				if requests[node] == nil {
					requests[node] = &diagnosis.Request{}
				}
				requests[node].Memos = append(requests[node].Memos, memo)
				sizes[node] += len(encoded)
			}
		}
	}
	s.sentMemos = sent
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for node, req := range requests {
		wg.Go(func() { _, _ = s.queryCoordinator(ctx, node, req) }) // the next sample sends them again
	}
	wg.Wait()
}

const (
	// memoLifetime covers the election and the loading of a new coordinator.
	memoLifetime = 2 * time.Minute
	maxMemos     = 10_000
)

// memoStore has the memos of groups that other nodes coordinate.
type memoStore struct {
	mu      sync.Mutex
	byGroup map[string]receivedMemo
}

type receivedMemo struct {
	diagnosis.Memo
	at time.Time
}

func (m *memoStore) add(memos []diagnosis.Memo, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, memo := range memos {
		delete(m.byGroup, memo.Group)
		if !memo.IsEmpty() && len(m.byGroup) < maxMemos {
			m.byGroup[memo.Group] = receivedMemo{memo, now}
		}
	}
}

func (m *memoStore) expire(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for group, memo := range m.byGroup {
		if now.Sub(memo.at) > memoLifetime {
			delete(m.byGroup, group)
		}
	}
}

// resume starts the history of a group, from its memo if there is one.
func (m *memoStore) resume(group string, now time.Time) *diagnosis.History {
	m.mu.Lock()
	defer m.mu.Unlock()
	memo, ok := m.byGroup[group]
	if !ok {
		return diagnosis.NewHistory(now)
	}
	delete(m.byGroup, group)
	return diagnosis.Resume(now, &memo.Memo, max(now.Sub(memo.at), 0))
}
