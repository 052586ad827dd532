package iceberg

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// maxEpochs bounds the history of a position, which every commit stores for every partition.
const maxEpochs = 4

// position is how far a partition is translated. Copies share Epochs, so its elements are never modified.
type position struct {
	Offset kafkaproto.Offset `json:"offset"` // the next one, or NoOffset before the first round
	// Epochs are the last leader epochs up to Offset, oldest first. They locate a truncation.
	Epochs []epochStart `json:"epochs,omitempty"`
	// InitialEnd was the end of the log when translation began. Compaction below it is no gap.
	InitialEnd kafkaproto.Offset `json:"initialEnd,omitempty"`
	// Lost counts the offsets below Offset that the log has lost, and not yet reused.
	Lost kafkaproto.Offset `json:"lost,omitempty"`
	// Restored is set from a take-over until the position is compared with the restored log, whose lost records cannot return.
	Restored bool `json:"restored,omitempty"`
	// Own is where the table has first passed records that were produced to a former mirror, rather than copied to it.
	Own epochStart `json:"own,omitzero"`
}

type epochStart struct {
	Epoch kafkaproto.LeaderEpoch `json:"epoch"`
	Start kafkaproto.Offset      `json:"start"`
}

func (p *position) started() bool { return p.Offset != kafkaproto.NoOffset }

func (p *position) epoch() kafkaproto.LeaderEpoch {
	if len(p.Epochs) == 0 {
		return kafkaproto.NoLeaderEpoch
	}
	return p.Epochs[len(p.Epochs)-1].Epoch
}

// firstEpochFrom returns the earliest known start of an epoch that is at least own, or else the zero value.
func (p *position) firstEpochFrom(own kafkaproto.LeaderEpoch) epochStart {
	if p.Own.Epoch >= own {
		return p.Own
	}
	for _, e := range p.Epochs {
		if e.Epoch >= own {
			return e
		}
	}
	return epochStart{}
}

// advance moves past offsets of one leader epoch.
func (p *position) advance(epoch kafkaproto.LeaderEpoch, next kafkaproto.Offset) {
	if epoch != p.epoch() {
		p.Epochs = append(slices.Clip(p.Epochs[max(len(p.Epochs)+1-maxEpochs, 0):]), epochStart{epoch, p.Offset})
	}
	p.Offset = next
}

// seek moves to an offset that a leader epoch has reached. Without the epoch, a truncation before the next record would go unnoticed.
func (p *position) seek(offset kafkaproto.Offset, epoch kafkaproto.LeaderEpoch) {
	p.Offset = offset
	p.Lost = 0
	p.Restored = false
	p.Epochs = []epochStart{{epoch, offset}}
}

// sharedWith returns the latest position that a log has too, as a follower finds it (KIP-279). endOf is the log's OffsetForLeaderEpoch.
func (p position) sharedWith(endOf func(kafkaproto.LeaderEpoch) (replication.EpochEnd, error)) (position, error) {
	for p.epoch() != kafkaproto.NoLeaderEpoch {
		inLog, err := endOf(p.epoch())
		if err != nil {
			return p, err
		}
		if !inLog.Known() {
			return p, fmt.Errorf("the table has records of leader epoch %d, which the log has not reached", p.epoch())
		}
		if !replication.Diverges(p.epoch(), p.Offset, inLog) {
			break
		}
		p.Offset = min(p.Offset, inLog.End)
		for last := len(p.Epochs) - 1; last >= 0 && (p.Epochs[last].Epoch > inLog.Epoch || p.Epochs[last].Start > p.Offset); last-- {
			p.Offset = min(p.Offset, p.Epochs[last].Start)
			p.Epochs = p.Epochs[:last]
		}
		if p.epoch() == kafkaproto.NoLeaderEpoch {
			p.seek(p.Offset, inLog.Epoch)
		}
	}
	return p, nil
}
