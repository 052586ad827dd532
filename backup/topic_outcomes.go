package backup

// The restore of a topic needs __transaction_state only for the topic's last transactions. This file plans and reads that part.

import (
	"context"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// planWithOutcomes plans some topics together with __transaction_state. If only that topic is incomplete, and none of their transactions
// depends on it, it is left out: it must neither fail their restore nor move it to an earlier point.
func (c *Catalog) planWithOutcomes(ctx context.Context, p Point, wants func(*controller.Topic) bool) (*plan, error) {
	all, err := c.planRestore(ctx, p, func(t *controller.Topic) bool { return wants(t) || t.Name == kafkaproto.TransactionsTopic })
	if err != nil || len(all.gaps) == 0 && all.At.Equal(p.At) {
		return all, err
	}
	alone, err := c.planRestore(ctx, p, wants)
	if err != nil || alone.At.Equal(all.At) && slices.Equal(alone.gaps, all.gaps) {
		return all, err
	}
	if needed, err := c.needsOutcomes(ctx, alone); err != nil || needed {
		return all, err
	}
	return alone, nil
}

// needsOutcomes reports whether a log of a plan may have an open transaction, or a marker that is in doubt.
func (c *Catalog) needsOutcomes(ctx context.Context, pl *plan) (bool, error) {
	final := c.lastFinal(pl.round)
	for _, h := range pl.logs {
		if h.recentlyTiered(final) {
			return true, nil
		}
	}
	if err := c.findFinalRecords(ctx, pl); err != nil {
		return false, err
	}
	readers := newCommittedReaders(pl, pl.logs, nil)
	err := c.readLogs(ctx, pl, pl.logs, 0, func(error) {}, readers.take) // Topic.Read reports corrupt data
	return len(readers.undecided()) > 0, err
}

// outcomesOf reads the decisions about the last transactions of some producers. A read downloads whole chunks, with the records of all
// topics, so it begins with the recent rounds. Only a producer that they do not mention needs the older ones.
func (c *Catalog) outcomesOf(ctx context.Context, pl *plan, producers map[kafkaproto.ProducerID]bool, skip func(error)) (*outcomes, error) {
	o := newOutcomes(pl.label())
	state, ok := pl.image.Topic(kafkaproto.TransactionsTopic)
	if !ok {
		return o, nil
	}
	logs := pl.logsOf(state.ID)
	unknown := func(id kafkaproto.ProducerID) bool { return o.ids[int64(id)] == "" }
	for _, since := range []kafkaproto.Timestamp{c.steps.before(pl.round, remembered), 0} {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(producers)), unknown) {
			break
		}
		o = newOutcomes(pl.label())
		next := map[kafkaproto.TopicPartition]kafkaproto.Offset{}
		err := c.readLogs(ctx, pl, logs, since, skip, func(id kafkaproto.TopicPartition, data []byte) (err error) {
			if data, next[id], err = logs[id].trim(data, next[id]); err != nil {
				return err
			}
			return o.addAll(id, data, logs[id].end)
		})
		if err != nil {
			return nil, err
		}
	}
	return o, nil
}

// logsOf returns the logs of one topic.
func (pl *plan) logsOf(topic kafkaproto.TopicID) map[kafkaproto.TopicPartition]*history {
	logs := maps.Clone(pl.logs)
	maps.DeleteFunc(logs, func(id kafkaproto.TopicPartition, _ *history) bool { return id.Topic != topic })
	return logs
}

// readLogs passes the pieces of some logs of a plan to take, from the round at a time on.
func (c *Catalog) readLogs(ctx context.Context, pl *plan, logs map[kafkaproto.TopicPartition]*history, since kafkaproto.Timestamp,
	skip func(error), take func(kafkaproto.TopicPartition, []byte) error,
) error {
	chunks := slices.DeleteFunc(c.needed(logs, pl.round), func(id chunkID) bool { return id.at < since })
	return c.eachPiece(ctx, chunks, pieceReader{
		wants: func(id chunkID, p *piece) bool { return logs[p.log()] != nil && logs[p.log()].needs(rankOf(id, p), p) },
		take:  take,
		skip:  skip,
	})
}
