package backup

// A restore takes back the commit markers whose decision may lie beyond the cut of __transaction_state (outcomes). Their timestamps alone
// cannot identify them. After a clock was set back, markers of any age have timestamps near or after the restore point, and compaction
// may have removed their decisions long ago. So the order of rounds decides first: what an earlier round has seen is final.

import (
	"context"

	"github.com/streambus/streambus/kafkaproto"
)

// finalRecords are the records of a log that a round has seen well before the restore point. The zero value has none.
type finalRecords struct {
	next  kafkaproto.Offset
	epoch kafkaproto.LeaderEpoch // an unclean election may have replaced them with records of later epochs
}

func (f finalRecords) contains(b kafkaproto.Batch) bool {
	return b.BaseOffset() < f.next && b.PartitionLeaderEpoch() <= f.epoch
}

// findFinalRecords sets history.final in the logs of a plan.
func (c *Catalog) findFinalRecords(ctx context.Context, pl *plan) error {
	final := c.lastFinal(pl.round)
	_, transactions := pl.image.Topic(kafkaproto.TransactionsTopic)
	recent := map[kafkaproto.TopicPartition]*piece{}
	for id, h := range pl.logs {
		if h.newest <= final {
			h.final = finalRecords{h.end, h.epoch}
		} else if transactions {
			recent[id] = nil
		}
	}
	if err := c.findLastPieces(ctx, final, recent); err != nil {
		return err
	}
	for id, p := range recent {
		if p != nil {
			pl.logs[id].final = finalRecords{p.Next, p.Epoch}
		}
	}
	return nil
}

// inDoubt reports whether a restore may have to take back a marker of the log.
func (l *restoredLog) inDoubt(o *outcomes, marker kafkaproto.Batch) bool {
	return !l.final.contains(marker) && o.inDoubt(marker)
}
