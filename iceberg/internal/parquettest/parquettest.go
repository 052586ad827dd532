// Package parquettest reads the data files of a table with parquet-go's reader, which shares no code with the writer of
// package datafile. It checks that the levels of all columns agree, and reads neither manifests nor metadata. Only tests import it, and
// Read is all that they need.
package parquettest

import (
	"encoding/hex"
	"fmt"
	"io"
	"math/big"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

// Read merges files into a schema, and returns their rows. A struct or map is a map[string]any, and a struct omits its null fields.
func Read(t testing.TB, schema spec.Schema, files []objstore.Content) (rows []map[string]any) {
	t.Helper()
	var file *parquet.File
	_, err := datafile.Merge(t.Context(), schema, files, func(c objstore.Content) (err error) {
		file, err = parquet.OpenFile(c, c.Size())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, group := range file.RowGroups() {
		reader := group.Rows()
		defer reader.Close()
		for range group.NumRows() {
			row := make([]parquet.Row, 1)
			if n, err := reader.ReadRows(row); n != 1 || err != nil && err != io.EOF {
				t.Fatalf("read %d rows: %v", n, err)
			}
			a := assembler{}
			for _, v := range row[0] {
				a[v.Column()] = append(a[v.Column()], v)
			}
			rows = append(rows, a.value(file.Root(), spec.Type{Kind: spec.Struct, Fields: schema.Fields}).(map[string]any))
			for column, left := range a {
				if len(left) > 0 {
					t.Fatalf("column %d has %d surplus values", column, len(left))
				}
			}
		}
	}
	return rows
}

// assembler has the unread values of a row, by leaf.
type assembler map[int][]parquet.Value

func (a assembler) unread(c *parquet.Column) []parquet.Value {
	for !c.Leaf() {
		c = c.Columns()[0]
	}
	return a[c.Index()]
}

func (a assembler) skip(c *parquet.Column, like parquet.Value) {
	for _, child := range c.Columns() {
		a.skip(child, like)
	}
	if c.Leaf() {
		if v := a[c.Index()][0]; v.DefinitionLevel() != like.DefinitionLevel() || v.RepetitionLevel() != like.RepetitionLevel() {
			panic("leaves disagree about their parent")
		}
		a[c.Index()] = a[c.Index()][1:]
	}
}

func (a assembler) value(c *parquet.Column, t spec.Type) any {
	v := a.unread(c)[0]
	object := map[string]any{}
	switch {
	case v.DefinitionLevel() < c.MaxDefinitionLevel()-1:
		panic("a leaf says that its parent is null")
	case v.DefinitionLevel() < c.MaxDefinitionLevel():
		a.skip(c, v)
		return nil
	case c.Leaf():
		a.skip(c, v)
		return scalar(v, t)
	case t.Kind == spec.Struct:
		for i, child := range c.Columns() {
			if value := a.value(child, t.Fields[i].Type); value != nil {
				object[child.Name()] = value
			}
		}
		return object
	}
	list := []any{}
	entry := c.Columns()[0]
	more := v.DefinitionLevel() >= entry.MaxDefinitionLevel()
	if !more {
		a.skip(c, v)
	}
	for ; more; more = len(a.unread(c)) > 0 && a.unread(c)[0].RepetitionLevel() == entry.MaxRepetitionLevel() {
		first := a.value(entry.Columns()[0], t.Fields[0].Type)
		if list = append(list, first); t.Kind == spec.Map {
			object[fmt.Sprint(first)] = a.value(entry.Columns()[1], t.Fields[1].Type)
		}
	}
	if t.Kind == spec.Map && len(object) == len(list) { // duplicate keys show as a list
		return object
	}
	return list
}

// scalar returns decimals unscaled, and bytes in hexadecimal.
func scalar(v parquet.Value, t spec.Type) any {
	switch {
	case t.Kind == spec.Boolean:
		return v.Boolean()
	case v.Kind() == parquet.Int32:
		return v.Int32()
	case v.Kind() == parquet.Int64:
		return v.Int64()
	case t.Kind == spec.Float:
		return v.Float()
	case t.Kind == spec.Double:
		return v.Double()
	case t.Kind == spec.String:
		return string(v.ByteArray())
	case t.Kind == spec.Decimal:
		b := v.ByteArray()
		n := new(big.Int).SetBytes(b)
		return n.Sub(n, new(big.Int).Lsh(big.NewInt(int64(b[0]>>7)), uint(8*len(b))))
	}
	return hex.EncodeToString(v.ByteArray())
}
