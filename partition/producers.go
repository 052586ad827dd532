package partition

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Producers returns the state of all producers that the partition remembers, including idle ones. It fails if this node does not lead.
func (p *Partition) Producers() ([]log.ProducerState, error) {
	if v := p.snapshot(kafkaproto.NoLeaderEpoch); v.err != nil {
		return nil, v.err
	}
	return p.log().Producers(), nil
}

// Size returns the size of the log in bytes. It reads the index.
func (p *Partition) Size() int64 { return p.log().Size() }

// admitProducers calls admit for each batch that would add a producer to l.
func admitProducers(batches []byte, l *log.Log, admit func() error) error {
	for len(batches) > 0 {
		b, remaining, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return err
		}
		if batches = remaining; b.ProducerID() < 0 {
			continue
		}
		if _, known := l.Producer(b.ProducerID()); !known {
			if err := admit(); err != nil {
				return err
			}
		}
	}
	return nil
}
