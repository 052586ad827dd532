package modeltest

import (
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/migration/link/wire"
)

// failOver splits a pair. The active cluster continues alone and crashes, and the standby is promoted. The old cluster then rejoins and takes
// over again: each of its replicas must have the promoted cluster's history, and nothing of its own.
type failOver struct {
	target
	// What the abandoned side does:
	Batches       []string
	Commit        bool  `json:",omitempty"` // its open transactions, which the promotion aborts
	CommitOffset  bool  `json:",omitempty"`
	Compact       bool  `json:",omitempty"`
	Tier          bool  `json:",omitempty"`
	DeletePercent int64 `json:",omitempty"`
	AddPartition  bool  `json:",omitempty"` // the promoted side adds it too
}

func (op *failOver) generate(g *generator) {
	*op = failOver{g.target(), g.batches(), g.oneIn(2), g.oneIn(2), !g.oneIn(3), g.oneIn(4), pick[int64](g, 0, 0, 0, 30, 100), g.oneIn(2)}
}

func (op *failOver) apply(r *run) {
	if r.link != nil && !r.link.paired {
		r.dropLink()
	}
	t := r.topic(op.Topic)
	(&produce{target: op.target, Batches: op.Batches}).apply(r) // keys for the abandoned side to overwrite
	r.writePlain(r.partition(op.target), "=", nil)
	(&switchLink{startLink{Paired: true}}).apply(r) // after which the standby has everything
	r.link.standby.killAll()
	if op.Tier && !t.config.compacts() {
		r.setTiering(t, evict)
	}
	promoted := r.on(r.link.standby, r.model)
	op.abandon(r)
	r.abandonTables()
	r.killAll()
	promoted.link = &link{standby: r.site, paired: true, mayStop: r.cleanedTopics()}
	*r = *promoted

	r.restartAll(r.site)
	r.awaitLink("link is promoted", r.site, "leading", func(wire.LinkStatus) operations.LinkRequest { return operations.LinkRequest{Op: "promote"} })
	r.createInternalTopics()
	r.restartProducers()
	r.promoteTables(r.link.standby)
	op.grow(r, "p", "q")

	r.restartAll(r.link.standby)
	r.awaitLink("old cluster follows", r.link.standby, "following", func(wire.LinkStatus) operations.LinkRequest {
		return operations.LinkRequest{Op: "switch", DryRun: true}
	})
	r.switchToStandby()
	r.site, r.link = r.link.standby, &link{standby: r.site, paired: true}
	r.await("TOPIC.lost is deleted", func() error { return r.deleteStaleMirrors(r.client, wire.LinkStatus{}) })
	r.verifyCluster()
	r.promoteTables(r.link.standby)
	r.awaitFullISR()
	r.withEachLeader(r.verifyReplicas)
}

func (op *failOver) abandon(r *run) {
	p := r.partition(op.target)
	for _, tp := range sortedValues(r.transactional) {
		if op.Commit && !tp.abandoned {
			r.endTransaction(tp, committed)
		}
	}
	(&produce{target: op.target, Batches: op.Batches}).apply(r)
	r.verifyTables()
	if op.CommitOffset {
		(&commitClassic{offsetCommit{op.target, p.end}}).apply(r)
	}
	if op.Compact {
		r.compact(p, 1)
	}
	r.offload(p)
	r.deleteRecords(p, op.DeletePercent)
	op.grow(r, "a")
}

func (op *failOver) grow(r *run, batches ...string) {
	if op.AddPartition {
		added := target{op.Topic, len(r.topic(op.Topic).partitions)}
		(&addPartition{op.Topic, nodeIDs}).apply(r)
		(&produce{target: added, Batches: batches}).apply(r)
	}
}

// cleanedTopics returns the names of the topics in which records may have been compacted, deleted or tiered.
func (r *run) cleanedTopics() map[string]bool {
	names := map[string]bool{}
	for _, tp := range internalPartitions {
		names[tp.name] = true
	}
	for _, p := range r.partitions() {
		if p.deletedTo > 0 || r.tieringOf(p.topic) != notTiered || p.topic.hasRecord(func(rec *record) bool { return rec.compactable || rec.expiresAt != never }) {
			names[p.name] = true
		}
	}
	return names
}
