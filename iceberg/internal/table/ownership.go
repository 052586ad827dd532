package table

import (
	"context"
	"fmt"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// Garbage collection deletes the files in a directory that its table does not reference. Two tables with one directory would destroy
// each other's data, which the checks in this file prevent.

// parseMetadata decodes metadata, and checks that it belongs to the identity and its directory.
func (f files) parseMetadata(id Identity, location string, data []byte) (*spec.Metadata, error) {
	m, err := spec.ParseMetadata(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	if found := m.Properties[idProperty]; found != id.key() {
		return nil, fmt.Errorf("%s belongs to another table: %s is %q, expected %q", location, idProperty, found, id.key())
	}
	if dir, err := f.object(strings.TrimSuffix(m.Location, "/")); err != nil || dir != id.dir() {
		return nil, fmt.Errorf("the table's location is %s, expected %s; tables contain absolute paths and cannot be copied or moved, "+
			"so restore iceberg.warehouse.url, or remove the table to start a new one", m.Location, f.uri(id.dir()))
	}
	return m, nil
}

// checkVacant checks that the directory of a table that the catalog lacks holds no earlier table.
// It tolerates the metadata file of an interrupted creation, and data files, which may precede their table.
func (w *Warehouse) checkVacant(ctx context.Context, id Identity) error {
	for object, err := range w.files.store.List(ctx, id.metadataObject("")) {
		if err != nil {
			return err
		}
		if metadataVersion(object.Name) != 0 && !strings.HasSuffix(object.Name, "/") {
			return fmt.Errorf("%s holds a table that is missing from %s; check the catalog and the iceberg.catalog.* properties, "+
				"then register the newest metadata file (built-in catalog: restore metadata/%s); only to discard its rows, remove the directory",
				w.Location(id), w.catalog.owner(), hintFile)
		}
	}
	return nil
}

// claim binds the directory to one table in one catalog, or checks the existing binding. It precedes the first commit.
func (w *Warehouse) claim(ctx context.Context, id Identity, s state) error {
	name := id.metadataObject(ownerFile)
	claimant := fmt.Sprintf("table %s in %s", s.metadata.UUID, w.catalog.owner())
	owner, err := w.files.ensure(ctx, name, claimant)
	if err == nil && owner != claimant {
		return fmt.Errorf("the table's directory belongs to %.500s, not to %s; restore the earlier iceberg.catalog.* properties or, "+
			"if the new catalog has the latest version of the same table, delete %s", owner, claimant, w.files.uri(name))
	}
	return err
}
