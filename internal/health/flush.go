package health

import (
	"fmt"
	"time"
)

// maxPossibleLossAge is how long a possible loss is reported.
const maxPossibleLossAge = 24 * time.Hour

// PossibleLoss sums up the elections of a partition that may have lost acknowledged records.
type PossibleLoss struct {
	Partition int32
	At        time.Time
	From      int64  // the first offset that may have been lost, or -1
	Cause     string // a controller.LossCause
}

var lossCauses = map[string]string{
	"unsynced": ", after all replicas had crashed with unsynced records",
	"unclean":  ", after an unclean election",
	"handover": ", on a follower that may have lacked acks=1 records",
}

func (l PossibleLoss) detail() string {
	var offset string
	if l.From >= 0 {
		offset = fmt.Sprintf(" at offset %d", l.From)
	}
	return fmt.Sprintf("resumed%s at %s%s", offset, l.At.Format(time.RFC3339), lossCauses[l.Cause])
}

func (fs *findings) checkAdaptiveFlushing(c *Cluster) {
	for _, internal := range []bool{false, true} { // a finding lists only its first objects
		for i := range c.Topics {
			if t := &c.Topics[i]; t.internal() == internal {
				fs.checkAdaptiveTopic(t, c.Now)
			}
		}
	}
}

func (fs *findings) checkAdaptiveTopic(t *Topic, now time.Time) {
	if t.NotAdaptive != "" {
		fs.add(adaptiveInactive, Object{Kind: KindTopic, Name: t.Name}, "%s", t.NotAdaptive)
	}
	for _, l := range t.PossibleLosses {
		if now.Sub(l.At) < maxPossibleLossAge {
			fs.add(recordsPossiblyLost, t.partitionObject(&Partition{ID: l.Partition}), "%s", l.detail())
		}
	}
}

// SyncWait says how long the produce requests that a broker has recently acknowledged waited for its own syncs.
type SyncWait struct {
	Percent    int32 `json:"percent"` // of the time from the append to the acknowledgement
	MeanMicros int64 `json:"meanMicros"`
}

func (w SyncWait) String() string {
	return fmt.Sprintf("%d%% of produce time, %.1f ms per write", w.Percent, float64(w.MeanMicros)/1000)
}

// checkSyncWait needs both thresholds: on a fast disk, syncs are most of a very short time.
func (fs *findings) checkSyncWait(n *NodeStatus) {
	if w := n.SyncWait; w != nil && w.Percent >= 50 && w.MeanMicros >= 1000 {
		fs.add(syncsDominate, n.object(), "%s", w)
	}
}
