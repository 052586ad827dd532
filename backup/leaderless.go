package backup

// A partition without a leader is restored as its last round has it. Its leader may have taken records after that round, and the other
// partitions of their transactions have theirs. This file looks for such transactions in __transaction_state.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// lastDecision is how long after a log's last piece a transaction with its records may be decided: its leader would have written another piece
// after idlePieceInterval, and transaction.max.timeout.ms is 15 minutes by default.
const lastDecision = idlePieceInterval + 15*time.Minute

// tornByLeaderless returns the gaps of a plan's logs that may lack their part of a committed transaction, and sets pl.tornAfter.
func (c *Catalog) tornByLeaderless(ctx context.Context, pl *plan) (gaps []string, _ error) {
	state, ok := pl.image.Topic(kafkaproto.TransactionsTopic)
	if !ok {
		return nil, nil
	}
	stale := map[place]kafkaproto.TopicPartition{}
	var lastRounds []kafkaproto.Timestamp
	for id, h := range pl.logs {
		part, _ := pl.image.Partition(id)
		if part.Leader == controller.NoLeader && h.seen && h.newest < pl.round {
			stale[place{h.topic, int32(id.Partition)}] = id
			lastRounds = append(lastRounds, h.newest)
		}
	}
	if len(stale) == 0 {
		return nil, nil
	}
	// check reports a stale log if a transaction concerns it around or after its last round.
	check := func(where place, at kafkaproto.Timestamp) {
		id, ok := stale[where]
		h := pl.logs[id]
		if !ok || at <= h.upTo-2*skewMillis || at > pl.label()-skewMillis {
			return
		}
		delete(stale, where)
		gaps = append(gaps, fmt.Sprintf("%s: it has no leader, and its backup ends at %s, so later transactions may be partial",
			h.name(id), timeOf(h.upTo).UTC().Format(time.RFC3339)))
		pl.tornAfter = min(cmp.Or(pl.tornAfter, h.newest), h.newest)
	}
	err := c.eachPiece(ctx, c.chunksAfter(lastRounds, pl.round), pieceReader{
		wants: func(_ chunkID, p *piece) bool { return p.Topic == state.ID && p.kind() == kindData && p.Length > 0 },
		take: func(from kafkaproto.TopicPartition, data []byte) error {
			err := eachTxnRecord(data, math.MaxInt64, func(_ kafkaproto.Record, _ string, v *kmsg.TxnMetadataValue) {
				if v == nil || v.State != kmsg.TransactionStatePrepareCommit {
					return
				}
				at := kafkaproto.Timestamp(v.LastUpdateTimestamp)
				check(place{state.Name, int32(from.Partition)}, at) // a busy coordinator may have been lost between two markers
				for where := range placesOf(v) {
					check(where, at)
				}
			})
			if err == nil && len(stale) == 0 {
				return errFoundAll
			}
			return err
		},
		skip:     func(error) {}, // the restore reports corrupt data that it needs
		progress: c.Progress,
	})
	slices.Sort(gaps)
	if errors.Is(err, errFoundAll) {
		err = nil
	}
	return gaps, err
}

// errFoundAll ends the search, and cancels its downloads.
var errFoundAll = fmt.Errorf("all logs have a gap: %w", context.Canceled)

// chunksAfter returns the chunks up to a point that are within lastDecision of one of some rounds.
func (c *Catalog) chunksAfter(rounds []kafkaproto.Timestamp, point kafkaproto.Timestamp) (chunks []chunkID) {
	slices.Sort(rounds)
	for _, at := range c.times {
		n, _ := slices.BinarySearch(rounds, at+1)
		if n > 0 && at <= point && c.steps.between(rounds[n-1], at) <= millis(lastDecision) {
			chunks = append(chunks, c.at(at)...)
		}
	}
	return chunks
}
