package link

// What a live switch concludes from the ledgers of all nodes (forward_clients.go).

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// knownClients is the union of the ledgers.
type knownClients struct {
	forwarded    map[clientKey]bool // in the last minutes
	transactions map[clientKey]bool
	direct       []directWriter
}

func (k *knownClients) add(r clientReport) {
	k.direct = append(k.direct, r.Direct...)
	for _, key := range r.Forwarded {
		k.forwarded[key] = true
	}
	for _, key := range r.Transactions {
		k.transactions[key] = true
	}
}

// gatherClients returns a partial result after an error.
func (s *source) gatherClients(ctx context.Context) (known knownClients, errs error) {
	known = knownClients{forwarded: map[clientKey]bool{}, transactions: map[clientKey]bool{}}
	for _, id := range unfencedBrokers(s.Quorum.Image()) {
		r, err := callNode[clientReport](ctx, s, id, opClients, request{})
		errs = errors.Join(errs, err)
		known.add(r)
	}
	known.direct = slices.DeleteFunc(known.direct, func(w directWriter) bool { return known.forwarded[w.Key] })
	return known, errs
}

// directTransactions returns the open transactions of a mirror that no node has forwarded. Their producers would end them at the source.
func (k knownClients) directTransactions(p *partitionReport) (direct []copying.OpenTransaction) {
	for i, open := range p.Open {
		producer := kafkaproto.ProducerID(open.Producer)
		if !k.forwarded[batchKey(p.topicPartition(), producer)] && (i >= len(p.OpenEpochs) || !k.transactions[transactionKey(producer, p.OpenEpochs[i])]) {
			direct = append(direct, open)
		}
	}
	return direct
}

// checkWrites returns an error if records or commits have recently bypassed this cluster, or may have.
func (k knownClients) checkWrites() (err error) {
	var direct, inherited []string
	for _, w := range k.direct {
		if w.Inherited {
			inherited = append(inherited, w.Name)
		} else {
			direct = append(direct, w.Name)
		}
	}
	if len(direct) > 0 {
		err = fmt.Errorf("writes that this cluster did not forward have arrived within %v, for %s: point their clients at this cluster", directWindow, listOf(direct))
	}
	if len(inherited) > 0 {
		const text = "writes of unknown origin from before a change of leader were copied within %v, for %s: wait that long, which shows whether they continue"
		err = errors.Join(err, fmt.Errorf(text, directWindow, listOf(inherited)))
	}
	return err
}

// checkDirectProducers objects to the recent writes and the open transactions that have bypassed this cluster.
func (s *source) checkDirectProducers(ctx context.Context) error {
	all := s.gather(ctx) // first, so that the ledgers have all its forwarded transactions
	known, err := s.gatherClients(ctx)
	if err != nil {
		return err
	}
	return errors.Join(known.checkWrites(), s.checkOpenTransactions(ctx, known, all))
}

func (s *source) checkOpenTransactions(ctx context.Context, known knownClients, all *report) error {
	var producers []int64
	for i := range all.Partitions {
		for _, open := range known.directTransactions(&all.Partitions[i]) {
			producers = append(producers, open.Producer)
		}
	}
	if len(producers) == 0 {
		return nil
	}
	ids := s.transactionalIDs(ctx)
	names := make([]string, len(producers))
	for i, producer := range producers {
		names[i] = producerName(ids, producer)
	}
	return fmt.Errorf("open transactions are not known to have been forwarded (%s), and a commit at the source would not reach this cluster: "+
		"wait until they end, and point their producers at this cluster", listOf(names))
}

// transactionalIDs returns the source's transactional ids by producer id. They only add to a message, so errors leave them out.
func (s *source) transactionalIDs(ctx context.Context) map[int64]string {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	ids := map[int64]string{}
	if list, err := kmsg.NewPtrListTransactionsRequest().RequestWith(ctx, s); err == nil {
		for _, t := range list.TransactionStates {
			ids[t.ProducerID] = t.TransactionalID
		}
	}
	return ids
}

func producerName(transactionalIDs map[int64]string, producer int64) string {
	if id := transactionalIDs[producer]; id != "" {
		return "transactional id " + id
	}
	return fmt.Sprint("producer id ", producer)
}
