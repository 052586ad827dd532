package compat

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawProducer is a producer with a transactional id that speaks raw frames, so that there can be a thousand. As libraries do, it has a
// connection to its coordinator and one to the leader of each of its partitions, repeats what has failed, and looks then who coordinates
// and leads now. One goroutine at a time.
type rawProducer struct {
	t          testing.TB
	c          *cluster
	id         string
	topic      string
	partitions [2]int32

	producer    int64
	epoch       int16
	coordinator *wire
	leaders     [2]*wire
	seed        int // the node that was asked last
}

const (
	rawProducerPause  = 20 * time.Millisecond // before a request is repeated
	rawProducerWithin = 5 * time.Second       // an answer comes
)

func newRawProducer(t testing.TB, c *cluster, id, topic string, partitions [2]int32) *rawProducer {
	p := &rawProducer{t: t, c: c, id: id, topic: topic, partitions: partitions, seed: int(partitions[0])}
	t.Cleanup(func() {
		for _, w := range []*wire{p.coordinator, p.leaders[0], p.leaders[1]} {
			if w != nil {
				w.close()
			}
		}
	})
	return p
}

// init gets the producer its id and epoch.
func (p *rawProducer) init() error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 5, &p.id, 60_000, -1, -1
	resp, err := p.repeat(&p.coordinator, p.findCoordinator, req, func(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode })
	if err == nil {
		p.producer, p.epoch = resp.(*kmsg.InitProducerIDResponse).ProducerID, resp.(*kmsg.InitProducerIDResponse).ProducerEpoch
	}
	return err
}

// write begins a transaction with a record in each partition.
func (p *rawProducer) write(value string) error {
	for i, partition := range p.partitions {
		b := plainBatch([]byte(value))
		b.producerID, b.epoch, b.sequence, b.codec = p.producer, p.epoch, 0, transactionalBatch
		req := produceRequest(p.topic, partition, b.bytes())
		req.Version, req.TransactionID = 12, &p.id
		_, err := p.repeat(&p.leaders[i], func(w *wire) (string, error) { return p.findLeader(w, partition) }, req,
			func(r kmsg.Response) int16 { return r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode })
		if err != nil {
			return fmt.Errorf("write %q to partition %d: %w", value, partition, err)
		}
	}
	return nil
}

// end commits or aborts.
func (p *rawProducer) end(commit bool) error {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 5, p.id, p.producer, p.epoch, commit
	resp, err := p.repeat(&p.coordinator, p.findCoordinator, req, func(r kmsg.Response) int16 { return r.(*kmsg.EndTxnResponse).ErrorCode })
	if err != nil {
		return fmt.Errorf("end: %w", err)
	}
	p.producer, p.epoch = resp.(*kmsg.EndTxnResponse).ProducerID, resp.(*kmsg.EndTxnResponse).ProducerEpoch
	return nil
}

// repeat asks until there is an answer without an error that passes.
func (p *rawProducer) repeat(w **wire, find func(*wire) (addr string, err error), req kmsg.Request, code func(kmsg.Response) int16) (kmsg.Response, error) {
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(rawProducerPause) {
		resp, err := p.try(w, find, req)
		if err == nil {
			err = kerr.ErrorForCode(code(resp))
			if err == nil {
				return resp, nil
			}
		}
		soon := errors.Is(err, kerr.ConcurrentTransactions) || errors.Is(err, kerr.CoordinatorLoadInProgress) // the same node will know
		if resp != nil && !soon && !kerr.IsRetriable(err) {
			return nil, err
		}
		if *w != nil && !soon {
			(*w).close()
			*w = nil
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("not within %v: %w", waitTimeout, err)
		}
	}
}

// try asks once, and connects before if there is no connection.
func (p *rawProducer) try(w **wire, find func(*wire) (addr string, err error), req kmsg.Request) (kmsg.Response, error) {
	if *w == nil {
		p.seed++
		seed, err := dialWireWithin(p.c.nodes[p.seed%len(p.c.nodes)].addr, time.Second)
		if err != nil {
			return nil, err
		}
		defer seed.close()
		seed.limit = rawProducerWithin
		addr, err := find(seed)
		if err != nil {
			return nil, err
		}
		if *w, err = dialWireWithin(addr, time.Second); err != nil {
			*w = nil
			return nil, err
		}
		(*w).limit = rawProducerWithin
	}
	return (*w).ask(req)
}

func (p *rawProducer) findCoordinator(w *wire) (string, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version, req.CoordinatorType, req.CoordinatorKeys = 4, 1, []string{p.id}
	resp, err := w.ask(req)
	if err != nil {
		return "", err
	}
	c := resp.(*kmsg.FindCoordinatorResponse).Coordinators[0]
	return net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port))), kerr.ErrorForCode(c.ErrorCode)
}

func (p *rawProducer) findLeader(w *wire, partition int32) (string, error) {
	req := kmsg.NewPtrMetadataRequest()
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = &p.topic
	req.Version, req.Topics = 9, []kmsg.MetadataRequestTopic{topic}
	answer, err := w.ask(req)
	if err != nil {
		return "", err
	}
	resp := answer.(*kmsg.MetadataResponse)
	for _, known := range resp.Topics[0].Partitions {
		for _, b := range resp.Brokers {
			if known.Partition == partition && b.NodeID == known.Leader {
				return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), nil
			}
		}
	}
	return "", fmt.Errorf("%s-%d has no leader", p.topic, partition)
}
