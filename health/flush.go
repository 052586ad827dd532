package health

import "time"

// maxPossibleLossAge is how long a possible loss is reported.
const maxPossibleLossAge = 24 * time.Hour

// PossibleLoss is an election after all in-sync replicas of a partition had crashed under the flush policy adaptive.
type PossibleLoss struct {
	Partition int32
	At        time.Time
	From      int64 // the first offset that may have been lost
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
			fs.add(recordsPossiblyLost, t.partitionObject(&Partition{ID: l.Partition}), "resumed at offset %d at %s", l.From, l.At.Format(time.RFC3339))
		}
	}
}
