package translate

import (
	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/kafkaproto"
)

// partitioning assigns rows to files. If the partition depends on a row's columns, the row is staged, and then copied to its file.
type partitioning struct {
	transform spec.Transform
	schema    *datafile.Schema

	// These are set if the transform reads columns.
	partitioner *spec.Partitioner
	staged      *datafile.StagedRow
	sources     []*datafile.Node
	values      []spec.Datum
}

func newPartitioning(layout Layout, schema *datafile.Schema) (_ *partitioning, err error) {
	p := &partitioning{transform: layout.Transform, schema: schema}
	if !p.transform.ReadsColumns() {
		return p, nil
	}
	if p.partitioner, err = spec.NewPartitioner(p.transform, layout.Schema); err != nil {
		return nil, err
	}
	p.staged = datafile.NewStagedRow(schema)
	for _, id := range p.partitioner.SourceIDs() {
		p.sources = append(p.sources, schema.Leaf(id))
	}
	p.values = make([]spec.Datum, len(p.sources))
	return p, nil
}

func (p *partitioning) memory() int64 {
	if p.staged == nil {
		return 0
	}
	return p.staged.Memory()
}

// add adds the row that write produces to the file of its partition. It adds nothing if write returns a rejection, or if err is set.
func (p *partitioning) add(fs *files, r *kafkaproto.Record, write func(*datafile.Row) error) (rejection, err error) {
	if p.staged != nil {
		return p.addStaged(fs, write)
	}
	key := fileKey{transform: p.transform}
	if micros, ok := timestampMicros(r); ok {
		key.partition = p.transform.Apply(micros)
	}
	f, err := fs.get(key, p.schema)
	if err != nil {
		return nil, err
	}
	if rejection := write(f.Begin()); rejection != nil {
		fs.rollback(f)
		return rejection, nil
	}
	fs.commit(f)
	return nil, nil
}

func (p *partitioning) addStaged(fs *files, write func(*datafile.Row) error) (rejection, err error) {
	if rejection := write(p.staged.Begin()); rejection != nil {
		return rejection, nil
	}
	for i, n := range p.sources {
		p.values[i] = p.staged.Value(n)
	}
	key := overflowKey
	if partition, ok := p.partitioner.Partition(p.values); ok {
		key = fileKey{transform: p.transform, partition: partition}
	}
	f, err := fs.get(key, p.schema)
	if err != nil {
		return nil, err
	}
	p.staged.CopyTo(f.Begin())
	fs.commit(f)
	return nil, nil
}
