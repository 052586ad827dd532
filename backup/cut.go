package backup

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// skew is how much the clocks of two nodes may differ.
const skew = time.Second

const skewMillis = kafkaproto.Timestamp(skew / time.Millisecond)

// cutter finds where a coordinator's log has to end in a restore to the time of a round: a second before the others, so that what it says of them is
// there. A transaction counts as committed if __transaction_state says so up to then, and all its records are older. See outcomes.
//
// __consumer_offsets is not cut: its records are parts of transactions, too. Groups that are ahead of their data are set back.
type cutter struct {
	last kafkaproto.Timestamp // later records don't count
	cut  kafkaproto.Offset    // -1: nowhere yet
}

func newCutter(at kafkaproto.Timestamp, topic string) *cutter {
	if topic == kafkaproto.TransactionsTopic || topic == kafkaproto.ShareGroupsTopic {
		return &cutter{at - skewMillis, kafkaproto.NoOffset}
	}
	return nil
}

func (c *cutter) add(b kafkaproto.Batch) {
	if c != nil && c.cut < 0 && b.MaxTimestamp() > c.last {
		c.cut = b.BaseOffset()
	}
}

// end returns where a piece that ends at next is cut.
func (c *cutter) end(next kafkaproto.Offset) kafkaproto.Offset {
	if c == nil || c.cut < 0 {
		return next
	}
	return min(c.cut, next)
}
