// Package table creates, commits to and maintains Iceberg tables in an object store, through the built-in catalog or an external one.
// It knows nothing of Parquet or offsets, and does no background work. Start with table.go; iceberg/docs/format/README.md has the object layout.
//
// Package rest is the client of an external REST catalog.
package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strconv"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table/rest"
	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// Sentinel errors, for errors.Is.
var (
	ErrNotFound = errors.New("the table does not exist")
	ErrConflict = errors.New("another writer has changed the table")
)

// Options configure a Warehouse.
type Options struct {
	Env      env.Env
	Store    *objstore.Store
	URL      string           // iceberg.warehouse.url
	External *ExternalCatalog // nil: the built-in catalog
	// DeleteDelay is the minimum time for which a file stays after its table has stopped referencing it.
	DeleteDelay time.Duration
}

// ExternalCatalog configures an Iceberg REST catalog.
type ExternalCatalog = rest.Config

// Warehouse holds the tables in one object store. It is safe for concurrent use.
type Warehouse struct {
	env          env.Env
	files        files
	catalog      catalog
	clientConfig map[string]string
	deleteDelay  time.Duration
}

// catalog stores the pointer to each table's current metadata.
type catalog interface {
	// owner identifies the catalog in owner files, so its text must not change between releases.
	owner() string
	load(ctx context.Context, id Identity) (state, error)
	create(ctx context.Context, id Identity, m *spec.Metadata) (state, error)
	commit(ctx context.Context, id Identity, base state, next *spec.Metadata) (state, error)
	// rename gives a table the name of its identity, unless it has that. It returns the name that the table has now, also with an error.
	rename(ctx context.Context, id Identity, from icebergconfig.Name) (icebergconfig.Name, error)
	// verify returns ErrConflict if s is no longer current.
	verify(ctx context.Context, id Identity, s state) error
}

// state is one immutable version of a table.
type state struct {
	name     icebergconfig.Name // with its namespace
	location string             // of the metadata file
	metadata *spec.Metadata
	hint     objstore.Version // in the built-in catalog
}

// NewWarehouse validates the options. It does no network I/O.
func NewWarehouse(o Options) (*Warehouse, error) {
	if o.Store == nil || o.DeleteDelay <= 0 {
		return nil, errors.New("a warehouse requires an object store and a positive delete delay")
	}
	base, clientConfig, err := parseWarehouseURL(o.URL)
	if err != nil {
		return nil, fmt.Errorf("iceberg.warehouse.url: %w", err)
	}
	f := files{store: o.Store, base: base + "/", formerBase: formerAzureBase(base + "/"), rand: o.Env.Rand}
	w := &Warehouse{env: o.Env, files: f, catalog: builtinCatalog{f}, clientConfig: clientConfig, deleteDelay: o.DeleteDelay}
	if o.External != nil {
		client, err := rest.New(o.Env, *o.External)
		if err != nil {
			return nil, err
		}
		w.catalog = externalCatalog{files: f, client: client, config: *o.External}
	}
	return w, nil
}

// ClientConfig returns the properties that readers need to reach the object store, without credentials.
func (w *Warehouse) ClientConfig() map[string]string { return maps.Clone(w.clientConfig) }

// Location returns the URI of a table's directory.
func (w *Warehouse) Location(id Identity) string { return w.files.uri(id.dir()) }

// PutData uploads a data file under a new name. Unless it is committed within an hour, maintenance may delete it.
func (w *Warehouse) PutData(ctx context.Context, id Identity, content objstore.Content) (uri string, err error) {
	if err := id.validate(); err != nil {
		return "", err
	}
	return w.files.create(ctx, id.dataObject(dataName(w.files.random())), content)
}

// CheckVisible checks that this warehouse has a table that another broker has opened.
func (w *Warehouse) CheckVisible(ctx context.Context, id Identity) error {
	_, _, err := w.files.read(ctx, id.metadataObject(ownerFile))
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("no table at %s: all brokers must share iceberg.warehouse.url", w.Location(id))
	}
	return err
}

// CheckData checks that a file lies in the table's directory, exists and has the stated size.
func (w *Warehouse) CheckData(ctx context.Context, id Identity, f spec.DataFile) error {
	name, err := w.dataObject(id, f.Path)
	if err != nil {
		return err
	}
	object, err := w.files.store.Get(ctx, name, 0, 1, io.Discard)
	if err == nil && object.Size != f.Bytes {
		return fmt.Errorf("data file %s has %d bytes, expected %d", f.Path, object.Size, f.Bytes)
	}
	return err
}

func (w *Warehouse) dataObject(id Identity, uri string) (string, error) {
	name := id.dataObject(path.Base(uri))
	if uri != w.files.uri(name) && !w.files.isFormerURI(uri, name) {
		return "", fmt.Errorf("data file %s is outside %s/data; iceberg.warehouse.url must be the same on all brokers", uri, w.Location(id))
	}
	return name, nil
}

// Load opens a table for writing. It returns ErrNotFound only if the table can be created.
func (w *Warehouse) Load(ctx context.Context, id Identity) (*Table, error) {
	if err := id.validate(); err != nil {
		return nil, err
	}
	t := newTable(w, id)
	if err := t.Reload(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

// Create creates a table, or returns ErrConflict if it exists. An external catalog may reassign the field ids.
func (w *Warehouse) Create(ctx context.Context, id Identity, schema spec.Schema, transform spec.Transform) (*Table, error) {
	if _, err := w.Load(ctx, id); !errors.Is(err, ErrNotFound) {
		return nil, cmp.Or(err, ErrConflict)
	}
	m, err := spec.NewMetadata(w.files.uuid(), w.Location(id), schema, transform)
	if err != nil {
		return nil, err
	}
	m.LastUpdatedMs = w.env.Clock.Now().UnixMilli()
	m.Properties = map[string]string{
		idProperty:                             id.key(),
		topicProperty:                          id.Topic,
		createdProperty:                        strconv.FormatInt(m.LastUpdatedMs, 10),
		"write.metadata.previous-versions-max": strconv.Itoa(maxMetadataLog),
		"write.parquet.compression-codec":      "zstd",
	}
	if id.Name != (icebergconfig.Name{}) {
		if err := w.files.recordName(ctx, id); err != nil {
			return nil, err
		}
	}
	t := newTable(w, id)
	if t.state, err = w.catalog.create(ctx, id, m); err != nil {
		return nil, err
	}
	if err := w.claim(ctx, id, t.state); err != nil {
		return nil, err
	}
	return t, nil
}
