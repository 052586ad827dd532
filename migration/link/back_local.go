package link

// How `link back` reads this cluster. Each broker sends Kafka requests to itself, so that tiered and diskless topics, and
// all types of groups, need no special code.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/partition"
)

// localBroker is a kmsg.Requestor for this node's own broker, with a connection for each request.
type localBroker struct{ *Service }

func (l localBroker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	conn := copyback.Local{Dial: l.DialLocal}
	defer conn.Close()
	return conn.Request(ctx, req)
}

// localState is the response to opBackReport.
type localState struct {
	Logs      []localLog          `json:"logs"`
	Consumers map[string][]offset `json:"consumers"` // by group
	Shares    map[string][]offset `json:"shares"`
}

// localLog describes a partition that a broker leads.
type localLog struct {
	topicPartition
	Start    int64 `json:"start"`
	High     int64 `json:"high"`
	Unstable int64 `json:"unstable,omitempty"` // the offsets from the last stable one up to High
	End      int64 `json:"end"`
	Open     bool  `json:"open,omitempty"` // it has an open transaction
}

// reportForBack serves opBackReport. While writes are rejected, no record can follow the ends that it returns. It reads the
// groups' offsets last, so that they include every transaction that has ended.
func (s *Service) reportForBack(ctx context.Context, r *request) (any, error) {
	var state localState
	endsOf := partition.Mirror.Ends
	if s.Quorum.Image().GoingBack() {
		endsOf = partition.Mirror.FinalEnds
	}
	s.node().ForEachLed(slices.Collect(s.Quorum.Image().Topics()), func(_ *controller.Topic, at topicPartition, m partition.Mirror) {
		open := len(m.OpenTransactions()) > 0
		ends, err := endsOf(m)
		if err == nil {
			state.Logs = append(state.Logs, localLog{at, int64(ends.Start), int64(ends.High), int64(ends.High - ends.Stable), int64(ends.Next), open || len(m.OpenTransactions()) > 0})
		}
	})
	var err error
	if r.Groups {
		state.Consumers, state.Shares, err = groupReader{&settings{}, localBroker{s}}.readGroups(ctx)
	}
	return state, err
}

// forEach is inParallel for calls that can fail.
func forEach[T any](list []T, do func(T) error) (errs error) {
	var mu sync.Mutex
	inParallel(list, maxConcurrentTails, func(element T) {
		err := do(element)
		mu.Lock()
		defer mu.Unlock()
		errs = errors.Join(errs, err)
	})
	return errs
}

// localCluster is the merged localState of all brokers.
type localCluster struct {
	image             *controller.Image
	logs              map[topicPartition]localLog
	consumers, shares map[string][]offset
}

// groups returns the offsets of the groups of all types.
func (c *localCluster) groups() map[string][]offset {
	all := maps.Clone(c.consumers)
	maps.Copy(all, c.shares)
	return all
}

// readLocal returns what it has seen, with an error unless that is every partition, and with groups, every group.
func (b *backRun) readLocal(ctx context.Context, groups bool) (*localCluster, error) {
	c := &localCluster{b.Quorum.Image(), map[topicPartition]localLog{}, map[string][]offset{}, map[string][]offset{}}
	var mu sync.Mutex
	err := forEach(unfencedBrokers(c.image), func(id int32) error {
		state, err := callNode[localState](ctx, b.source, id, opBackReport, request{Groups: groups})
		mu.Lock()
		defer mu.Unlock()
		for _, l := range state.Logs {
			c.logs[l.topicPartition] = l
		}
		maps.Copy(c.consumers, state.Consumers)
		maps.Copy(c.shares, state.Shares)
		return err
	})
	if err != nil {
		return c, errors.New(summary(lines(err))) // never marked as stopped
	}
	b.CatchUp(ctx)
	now := b.Quorum.Image()
	for t := range c.image.Topics() {
		for _, p := range t.Partitions {
			at := topicPartition{Topic: t.Name, Partition: int32(p.ID)}
			current, exists := now.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID})
			if _, reported := c.logs[at]; !reported || !exists || current.LeaderEpoch != p.LeaderEpoch { // a group may have moved unseen
				return c, fmt.Errorf("%s has no stable leader in this cluster", at)
			}
		}
	}
	return c, nil
}

// checkFinal returns an error if the committed records may still change, although writes are rejected.
func (c *localCluster) checkFinal() error {
	for at, l := range c.logs {
		switch {
		case l.Open:
			return fmt.Errorf("%s %w: if it does not end, see `streambus txn --help`", at, errOpenTransaction)
		case l.High < l.End && !kafkaproto.InternalTopic(at.Topic):
			return fmt.Errorf("the last records of %s are not replicated yet", at)
		}
	}
	return nil
}

func (c *localCluster) hasOpenTransactions() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.logs)), func(l localLog) bool { return l.Open })
}

// heldByTransactions returns the partitions in which an open transaction holds back more than the copy could send in a few seconds.
func (c *localCluster) heldByTransactions() (held []string) {
	const manyOffsets = 100_000
	for at, l := range c.logs {
		if l.Unstable > manyOffsets && !kafkaproto.InternalTopic(at.Topic) {
			held = append(held, at.String())
		}
	}
	return held
}

var errOpenTransaction = errors.New("has an open transaction in this cluster")

// endTransactions aborts the transactions that their producers do not end soon.
func (b *backRun) endTransactions(ctx context.Context) error {
	check := func() error {
		c, err := b.readLocal(ctx, false)
		if err != nil {
			return err
		}
		return c.checkFinal()
	}
	if err := b.retry(ctx, transactionGrace, check); !errors.Is(err, errOpenTransaction) {
		return err
	}
	var mu sync.Mutex
	var fenced []string
	err := forEach(unfencedBrokers(b.Quorum.Image()), func(id int32) error {
		ids, err := callNode[[]string](ctx, b.source, id, opBackAbort, request{})
		mu.Lock()
		defer mu.Unlock()
		fenced = append(fenced, ids...)
		return err
	})
	if len(fenced) > 0 {
		b.note("these producers were fenced here, which aborts their open transactions: %s", listOf(fenced))
	}
	if err != nil {
		return err
	}
	return b.retry(ctx, transactionGrace, check)
}

// abortForBack serves opBackAbort, and returns the transactional IDs.
func (s *Service) abortForBack(ctx context.Context, _ *request) (any, error) {
	if !s.Quorum.Image().GoingBack() {
		return nil, nil
	}
	list, err := listTransactions(ctx, localBroker{s}, nil)
	var fenced []string
	for _, txn := range list {
		if txn.TransactionState != ongoing {
			continue
		}
		code, err := fence(ctx, localBroker{s}, txn.TransactionalID)
		if err == nil && code == 0 { // otherwise the caller finds the transaction again
			s.Logger.Warn("fenced a transactional producer for streambus link back", "transactional_id", txn.TransactionalID)
			fenced = append(fenced, txn.TransactionalID)
		}
	}
	return fenced, err
}

const ongoing = "Ongoing"

// listTransactions returns the transactional IDs of some producers, or of all.
func listTransactions(ctx context.Context, cluster kmsg.Requestor, producers []int64) ([]kmsg.ListTransactionsResponseTransactionState, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.ProducerIDFilters = producers
	resp, err := req.RequestWith(ctx, cluster)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	return resp.TransactionStates, nil
}

// fence acts as a new producer with a transactional ID, so that the coordinator begins to abort its transaction.
func fence(ctx context.Context, cluster kmsg.Requestor, id string) (code int16, err error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = 1000 // unused, and below any limit
	resp, err := req.RequestWith(ctx, cluster)
	if err != nil || resp.ErrorCode == kafkaproto.ErrConcurrentTransactions.Num {
		return 0, err
	}
	return resp.ErrorCode, nil
}
