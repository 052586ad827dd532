package ui

import (
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/rpc"
)

const maxColumns = 8

// fieldColumns are the fields that a record list shows instead of the whole value.
type fieldColumns struct {
	paths  []string
	decode rpc.RecordDecoder
}

// parseColumns reads a list such as "status, value.customer.name".
func parseColumns(list string) (paths []string, err error) {
	for path := range strings.SplitSeq(list, ",") {
		if path = strings.TrimPrefix(strings.TrimSpace(path), "value."); path == "" {
			continue
		}
		if len(paths) == maxColumns || len(path) > shortValue {
			return nil, invalid("columns: enter at most %d fields of up to %d bytes", maxColumns, shortValue)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

func (c fieldColumns) headings() (cells []cell) {
	if len(c.paths) == 0 {
		return head("Value")
	}
	for _, path := range c.paths {
		cells = append(cells, cell{Text: path, Class: "code"})
	}
	return cells
}

// cells needs the whole value, and keeps no reference to it.
func (c fieldColumns) cells(r *v1.Record) (cells []cell) {
	if len(c.paths) == 0 {
		return nil
	}
	texts, err := recordfilter.Fields(c.paths, r.Value, func(key bool) ([][]byte, error) { return c.decode(clientRecord(r), key) })
	for _, text := range texts {
		switch {
		case text != nil:
			cells = append(cells, cell{Text: shortened(*text, shortValue), Class: "code value"})
		case err != nil:
			cells = append(cells, cell{Text: "not decoded", Class: "code null"})
		default:
			cells = append(cells, cell{Text: "–", Class: "code null"})
		}
	}
	return cells
}
