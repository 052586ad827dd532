package table

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

func TestColumnPartitionsAreMergedSeparately(t *testing.T) {
	withEachCatalog(t, func(f *fixture) {
		f.ok(f.open())
		const partitionBy = "identity(region)"
		f.equal("transform without the column", f.table.ResolveTransform(partitionBy), spec.Unpartitioned)
		f.ok(f.table.Problem())
		f.ok(f.append(1))
		f.fails(f.table.Problem(), "iceberg.partition.by: identity(region) has no effect")

		schema := spec.Schema{Fields: append(testSchema().Fields, spec.Field{ID: 2, Name: "region", Type: spec.Type{Kind: spec.String}})}
		f.ok(f.table.Commit(f.ctx, Change{Schema: &schema}))
		f.ok(f.table.Problem())
		transform := f.table.ResolveTransform(partitionBy)
		partitioner := must(spec.NewPartitioner(transform, schema))
		for range 3 {
			c := must(f.upload(3))
			c.Transform = transform
			for i := range c.Files {
				c.Files[i].Transform = transform
				c.Files[i].Partition = spec.PartitionValue{} // the last file keeps this, as if a broker of 0.4.0 had written it
				if i < 2 {
					c.Files[i].Partition, _ = partitioner.Partition([]spec.Datum{{Valid: true, Bytes: []byte{'a' + byte(i)}}})
				}
			}
			f.ok(f.table.Commit(f.ctx, c))
		}
		f.settle()
		f.checkRows(10)
		var files []string
		for _, manifest := range f.manifests() {
			for _, e := range must(f.table.readEntries(f.ctx, manifest)) {
				files = append(files, string(e.File.Transform)+" "+e.File.Partition.Tuple+string(rune('0'+e.File.Records)))
			}
		}
		slices.Sort(files)
		f.equal("files", files, "[day 1 identity:2 x61;3 identity:2 x62;3 none 3]")
	})
}
