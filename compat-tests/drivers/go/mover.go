package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// mover reads transfer orders as a member of a group and writes the two movements of each, with the offset of the order, in one
// transaction. It writes down how each ended. ../README.md says what orders and movements look like.
type mover struct {
	access     []kgo.Opt // where it connects, and how it logs in
	name       string    // of this run
	id         string    // the transactional id
	group      string
	input      string
	topic      string
	partitions int
	timeout    time.Duration // of a transaction
	expires    time.Duration // the session of a member that is silent
	cancel     context.CancelFunc
	running    sync.WaitGroup
	file       *os.File
	out        *bufio.Writer
	tries      int
}

var moving *mover

func doMove(_ context.Context, lib library, req *request) (fields, error) {
	if req.Op == "move" {
		f, ok := lib.(*franz)
		if !ok {
			return nil, errUnsupported
		}
		m, err := startMover(f, req)
		moving = m
		return nil, err
	}
	if moving == nil {
		return nil, errors.New("no mover")
	}
	m := moving
	moving = nil
	m.cancel()
	m.running.Wait()
	return nil, m.file.Close()
}

func startMover(f *franz, req *request) (*mover, error) {
	m := &mover{
		access: append([]kgo.Opt{kgo.SeedBrokers(f.bootstrap...)}, f.access...), name: req.Name, id: req.TransactionalID, group: req.Group, input: req.Input, topic: req.Topic,
		timeout: time.Duration(req.TimeoutMillis) * time.Millisecond, expires: time.Duration(req.SessionTimeout) * time.Millisecond,
	}
	if err := json.Unmarshal(req.Partitions, &m.partitions); err != nil {
		return nil, err
	}
	file, err := os.Create(req.Path)
	if err != nil {
		return nil, err
	}
	m.file, m.out = file, bufio.NewWriter(file)
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	m.running.Go(func() { m.run(ctx) })
	return m, nil
}

// run begins anew with new clients after an error that these can't get over. One whose successor has begun ends.
func (m *mover) run(ctx context.Context) {
	for ctx.Err() == nil {
		err := m.session(ctx)
		if errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidProducerEpoch) {
			m.note("fenced %v", err)
			return
		}
		if err != nil {
			m.note("again %v", err)
		}
	}
	m.note("stopped")
}

func (m *mover) note(format string, args ...any) {
	fmt.Fprintln(m.out, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", " "))
	m.out.Flush()
}

func (m *mover) session(ctx context.Context) error {
	s, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
		kgo.ClientID(m.name), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.TransactionalID(m.id), kgo.TransactionTimeout(m.timeout), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumerGroup(m.group), kgo.ConsumeTopics(m.input), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.Balancers(kgo.RangeBalancer()), kgo.SessionTimeout(m.expires), kgo.HeartbeatInterval(m.expires / 3),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(250 * time.Millisecond),
	}, m.access...)...)
	if err != nil {
		return err
	}
	defer s.Close()
	for {
		fetches := s.PollRecords(ctx, 1)
		if ctx.Err() != nil {
			return nil
		}
		for _, e := range fetches.Errors() {
			m.note("poll %v", e.Err)
		}
		for _, order := range fetches.Records() {
			if err := m.move(s, order); err != nil {
				return err
			}
		}
	}
}

// move does not use the context that ends the mover: what was begun comes to its end.
func (m *mover) move(s *kgo.GroupTransactSession, order *kgo.Record) error {
	var n, from, to, amount int
	if _, err := fmt.Sscan(string(order.Value), &n, &from, &to, &amount); err != nil {
		return fmt.Errorf("order %q: %w", order.Value, err)
	}
	if err := s.Begin(); err != nil {
		return err
	}
	m.tries++
	movement := func(account, amount int) *kgo.Record {
		return &kgo.Record{
			Topic: m.topic, Partition: int32(account % m.partitions), Key: strconv.AppendInt(nil, int64(account), 10),
			Value: fmt.Appendf(nil, "%d %s %d %d", n, m.name, m.tries, amount),
		}
	}
	failed := s.ProduceSync(context.Background(), movement(from, -amount), movement(to, amount)).FirstErr()
	committed, err := s.End(context.Background(), failed == nil)
	switch {
	case err != nil:
		m.note("unknown %d %d %v", n, m.tries, err)
	case committed:
		m.note("committed %d %d", n, m.tries)
	default:
		m.note("aborted %d %d %v", n, m.tries, failed)
	}
	return err
}
