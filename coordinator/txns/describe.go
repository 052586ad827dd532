package txns

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// stateNames maps each state to Kafka's name for it.
var stateNames = [...]string{
	kmsg.TransactionStateEmpty: "Empty", kmsg.TransactionStateOngoing: "Ongoing",
	kmsg.TransactionStatePrepareCommit: "PrepareCommit", kmsg.TransactionStatePrepareAbort: "PrepareAbort",
	kmsg.TransactionStateCompleteCommit: "CompleteCommit", kmsg.TransactionStateCompleteAbort: "CompleteAbort",
}

// KnownState reports whether name is a valid state filter for ListTransactions. Dead and PrepareEpochFence are valid
// because Kafka has them, but they never occur here.
func KnownState(name string) bool {
	return slices.Contains(stateNames[:], name) || name == "Dead" || name == "PrepareEpochFence"
}

func (m *Machine) describe(id string) (Description, error) {
	if id == "" {
		return Description{}, kafkaproto.ErrInvalidRequest
	}
	t := m.transactions[id]
	if t == nil {
		return Description{}, kafkaproto.ErrTransactionalIDNotFound
	}
	d := t.describe()
	if d.Partitions = slices.Clone(t.partitions); t.preparing() {
		d.Partitions = slices.SortedFunc(maps.Keys(t.pendingMarkers), comparePartitions)
	}
	return d, nil
}

func (t *transaction) describe() Description {
	return Description{TransactionalID: t.id, State: stateNames[t.state], Producer: t.producer, Timeout: t.timeout, StartedAt: t.startedAt}
}

func (m *Machine) list(in *List) []Description {
	out := []Description{}
	for _, t := range m.sorted() {
		if in.selects(t, m.timestamp()) {
			out = append(out, t.describe())
		}
	}
	return out
}

// selects reports whether t passes all filters. As in Kafka, an ID without a transaction has the start time -1, so it
// passes the duration filter.
func (in *List) selects(t *transaction, now kafkaproto.Timestamp) bool {
	return (len(in.ProducerIDs) == 0 || slices.Contains(in.ProducerIDs, t.producer.ID)) &&
		(len(in.States) == 0 || slices.Contains(in.States, stateNames[t.state])) &&
		(in.LongerThan < 0 || int64(now-t.startedAt) > in.LongerThan.Milliseconds()) &&
		(in.Matches == nil || in.Matches(t.id))
}
