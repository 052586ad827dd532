package modeltest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// model is the expected state of one history. A restore or an unpaired switch starts another history from a fork of it.
type model struct {
	topics        map[int]*topic
	idempotent    map[int]*producer
	transactional map[int]*transactionalProducer
}

func newModel() model {
	return model{map[int]*topic{}, map[int]*producer{}, map[int]*transactionalProducer{}}
}

// fork returns a deep copy in which open transactions are aborted. The transactional IDs need restartProducers before they are used.
func (m model) fork() model {
	out := newModel()
	for n := range m.transactional {
		out.transactional[n] = nil
	}
	txns := map[*transaction]*transaction{}
	for n, original := range m.topics {
		t := new(*original)
		t.partitions = nil
		for _, p := range original.partitions {
			t.partitions = append(t.partitions, p.fork(t, txns))
		}
		out.topics[n] = t
	}
	return out
}

func (p *partition) fork(t *topic, txns map[*transaction]*transaction) *partition {
	out := new(*p)
	out.topic = t
	out.offsets = maps.Clone(p.offsets)
	out.records = nil
	var b *batch
	for _, original := range p.records {
		if original.delta == 0 {
			b = original.batch.fork(txns)
		}
		rec := new(*original)
		rec.batch = b
		b.records = append(b.records, rec)
		out.records = append(out.records, rec)
	}
	return out
}

// fork copies a batch without its records. txns maps the transactions that are already copied.
func (b *batch) fork(txns map[*transaction]*transaction) *batch {
	if b.txn != nil && txns[b.txn] == nil {
		txns[b.txn] = &transaction{outcome: aborted, ended: b.txn.ended}
		if b.txn.outcome == committed {
			txns[b.txn].outcome = committed
		}
	}
	out := new(*b)
	out.txn = txns[b.txn]
	out.absent = slices.Clone(b.absent)
	out.records = nil
	return out
}

// on returns a run that checks another cluster against a fork of m.
func (r *run) on(s *site, m model) *run {
	return &run{environment: r.environment, site: s, model: m.fork()}
}

func (r *run) restartProducers() {
	for _, n := range slices.Sorted(maps.Keys(r.transactional)) {
		r.newInstance(n, longTransactionMillis)
	}
}

// verifyCluster compares the topics, their configs, the leaders' records and the committed offsets with the model.
func (r *run) verifyCluster() {
	want := map[[16]byte]int{}
	for _, t := range r.topics {
		want[t.id] = len(t.partitions)
	}
	r.awaitOnAll("topics match the model", func(node broker) error {
		topics, err := r.userTopics(node)
		got := map[[16]byte]int{}
		for _, t := range topics {
			got[t.TopicID] = len(t.Partitions)
		}
		if err == nil && !maps.Equal(got, want) {
			return fmt.Errorf("node %d has the topic IDs and partition counts %x, want %x", node, got, want)
		}
		return err
	})
	for _, t := range r.topics {
		r.awaitConfigs(kmsg.ConfigResourceTypeTopic, t.name, t.properties())
	}
	for _, p := range r.partitions() {
		r.verify(p, readOptions{})
		r.verifyCommittedOffsets(p)
	}
}

func (c *client) userTopics(from destination) ([]kmsg.MetadataResponseTopic, error) {
	resp, err := send[*kmsg.MetadataResponse](c, from, &kmsg.MetadataRequest{Version: 12})
	return slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.IsInternal }), err
}

// writeEverywhere extends every partition, in the object store too. Two histories that do so have different records at the same offsets.
func (r *run) writeEverywhere() {
	for _, p := range r.partitions() {
		r.writePlain(p, "ab", nil)
		r.offload(p)
	}
}

func (r *run) deleteAllTopics() {
	for n := range r.topics {
		(&deleteTopic{n}).apply(r)
	}
}
