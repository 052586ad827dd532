package backup

// The order of numbers is not always the order of events. A node whose clock is ahead writes its rounds under numbers that the others reach
// later. And releases up to 0.7.0 went back to lower numbers when a node restarted with a corrected clock. Such displaced rounds have older
// versions of logs and metadata than the rounds before them. Leader epochs, which only increase, give the true order.

import (
	"context"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// maxRuns is the number of runs of rounds in which newestPoint looks.
const maxRuns = 32

// newestPoint returns the point with the highest number, unless an earlier run of rounds ends with a later state of the cluster. A run ends
// at a pause that is longer than the one before it, as where a cluster has stopped before its clock reached displaced rounds.
func (c *Catalog) newestPoint(ctx context.Context) (Point, error) {
	newest, err := c.pointUpTo(ctx, lastRound)
	if err != nil {
		return newest, err
	}
	end, _ := slices.BinarySearch(c.times, newest.round)
	checked := newest.round
	for i, runs := end-1, 0; i >= 0 && runs < maxRuns; i-- {
		if c.times[i] >= checked || i > 0 && c.times[i+1]-c.times[i] <= c.times[i]-c.times[i-1] {
			continue
		}
		runs++
		p, err := c.pointUpTo(ctx, c.times[i])
		if unreadable(err) || isNoBackup(err) {
			break
		} else if err != nil {
			return Point{}, err
		}
		checked = p.round
		if follows(p.image, newest.image) {
			newest = p
		}
		c.keepOnlyImage(newest.image)
	}
	return newest, nil
}

// follows reports whether an image is certainly later than another. The index alone may restart when metadata is restored, and two
// restores of the same point raise the leader epochs to the same values.
func follows(image, other *controller.Image) bool {
	if image.LastIndex() <= other.LastIndex() || controller.RewindsOf(image).Metadata < controller.RewindsOf(other).Metadata {
		return false
	}
	higher := false
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			old, ok := other.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)})
			if ok && p.LeaderEpoch < old.LeaderEpoch {
				return false
			}
			higher = higher || ok && p.LeaderEpoch > old.LeaderEpoch
		}
	}
	return higher
}

// detour is the state of a history that passes over displaced pieces.
type detour struct {
	epoch   kafkaproto.LeaderEpoch // the newest piece needs at least this one
	giveUp  kafkaproto.Timestamp   // a live leader has written a piece since this round
	skipped kafkaproto.LeaderEpoch // the highest epoch among the pieces that were passed over since the last accepted one
}

// avoidDisplaced plans the logs again that have a gap, or whose newest piece is from a former leader. It passes over the pieces that
// cause this, and keeps the result if older rounds complete the log.
func (c *Catalog) avoidDisplaced(ctx context.Context, pl *plan) error {
	again := map[kafkaproto.TopicPartition]*history{}
	for id, h := range pl.logs {
		part, _ := pl.image.Partition(id)
		if !h.seen || len(h.gaps) == 0 && h.current(part) || !h.current(part) && h.newest == pl.round {
			continue
		}
		d := &detour{epoch: h.epoch, giveUp: c.steps.before(h.newest, 2*idlePieceInterval)}
		if !h.current(part) {
			d.epoch = part.LeaderEpoch
		}
		again[id] = &history{topic: h.topic, detour: d}
	}
	if len(again) == 0 {
		return nil
	}
	s, ok, err := c.summaryAt(ctx, pl.round)
	if !ok || err != nil {
		return err
	}
	if _, err := c.readTables(ctx, again, s.oldest, pl.round); err != nil {
		return err
	}
	maps.DeleteFunc(again, func(id kafkaproto.TopicPartition, h *history) bool {
		h.finish(id)
		return !h.seen || len(h.gaps) > 0
	})
	maps.Copy(pl.logs, again)
	return nil
}

// displaced reports whether a detour passes over a piece. The piece that takes the place of skipped ones must not be from an earlier epoch
// than any of them, because an unclean election may have replaced its records.
func (h *history) displaced(r rank, p *piece) bool {
	d := h.detour
	switch {
	case d == nil:
		return false
	case !h.seen:
		h.known = r.at < d.giveUp
		return h.known || r.epoch < d.epoch
	case !h.mayExtend(r):
		return false
	case r.epoch < d.skipped || p.Next < h.end && max(p.Next, h.start, h.begin) < h.from:
		d.skipped = max(d.skipped, r.epoch)
		return true
	}
	d.skipped = 0
	return false
}
