package table

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/objstore"
)

const maxMetadataLog = 10

// builtinCatalog stores the name of the current metadata file in the table's version hint, and commits by compare-and-swap.
type builtinCatalog struct{ files files }

func (builtinCatalog) owner() string { return "the built-in catalog" }

func builtinName(id Identity) icebergconfig.Name {
	name := id.wantedName().In(icebergconfig.DefaultNamespace)
	if id.DeadLetters {
		name.Table += "~dlq"
	}
	return name
}

// rename has nothing to store: the catalog takes names from topic configs and name records.
func (builtinCatalog) rename(_ context.Context, id Identity, _ icebergconfig.Name) (icebergconfig.Name, error) {
	return builtinName(id), nil
}

// ReadMetadata returns the current metadata file of a table in the built-in catalog, or ErrNotFound. It never writes.
func (w *Warehouse) ReadMetadata(ctx context.Context, id Identity) (location string, metadata []byte, err error) {
	if err := id.validate(); err != nil {
		return "", nil, err
	}
	s, data, err := builtinCatalog{w.files}.read(ctx, id)
	if errors.Is(err, ErrNotFound) {
		err = cmp.Or(w.checkVacant(ctx, id), err)
	}
	return s.location, data, err
}

// readHint returns the object name of the current metadata file.
func (c builtinCatalog) readHint(ctx context.Context, id Identity) (string, objstore.Version, error) {
	hint, version, err := c.files.read(ctx, id.metadataObject(hintFile))
	if errors.Is(err, objstore.ErrNotFound) {
		return "", "", ErrNotFound
	} else if err != nil {
		return "", "", err
	}
	name := strings.TrimSpace(string(hint)) + metadataSuffix
	if metadataVersion(name) < 0 || strings.Contains(name, "/") {
		return "", "", fmt.Errorf("%s must contain the name of the current metadata file, without %s", c.files.uri(id.metadataObject(hintFile)), metadataSuffix)
	}
	return id.metadataObject(name), version, nil
}

func (c builtinCatalog) read(ctx context.Context, id Identity) (state, []byte, error) {
	name, version, err := c.readHint(ctx, id)
	if err != nil {
		return state{}, nil, err
	}
	data, _, err := c.files.read(ctx, name)
	if err != nil {
		return state{}, nil, err
	}
	s := state{name: builtinName(id), location: c.files.uri(name), hint: version}
	if s.metadata, err = c.files.parseMetadata(id, s.location, data); err != nil {
		return state{}, nil, err
	}
	return s, data, nil
}

func (c builtinCatalog) load(ctx context.Context, id Identity) (state, error) {
	s, _, err := c.read(ctx, id)
	if err != nil {
		return state{}, err
	}
	return s, c.index(ctx, id, s)
}

func (c builtinCatalog) create(ctx context.Context, id Identity, m *spec.Metadata) (state, error) {
	s, err := c.publish(ctx, id, m, 0, objstore.Absent)
	if err != nil {
		return state{}, err
	}
	return s, c.index(ctx, id, s)
}

func (c builtinCatalog) commit(ctx context.Context, id Identity, base state, next *spec.Metadata) (state, error) {
	next.MetadataLog = append(next.MetadataLog, spec.MetadataLogEntry{File: base.location, TimestampMs: base.metadata.LastUpdatedMs})
	next.MetadataLog = next.MetadataLog[max(0, len(next.MetadataLog)-maxMetadataLog):]
	next.RemoveUnusedSchemas()
	return c.publish(ctx, id, next, metadataVersion(base.location)+1, base.hint)
}

// publish writes a metadata file and points the hint to it. It deletes nothing on failure, because the swap may still be applied.
func (c builtinCatalog) publish(ctx context.Context, id Identity, m *spec.Metadata, version int64, replaces objstore.Version) (state, error) {
	data, err := json.Marshal(m)
	if err != nil {
		return state{}, err
	}
	if len(data) > maxMetadataBytes {
		return state{}, fmt.Errorf("the table metadata would exceed the limit of %d bytes", maxMetadataBytes)
	}
	hint := fmt.Sprintf("%05d-%s", version, c.files.uuid())
	name := id.metadataObject(hint + metadataSuffix)
	s := state{name: builtinName(id), metadata: m}
	if s.location, err = c.files.create(ctx, name, bytes.NewReader(data)); err != nil {
		return state{}, err
	}
	s.hint, err = c.files.store.Put(ctx, id.metadataObject(hintFile), strings.NewReader(hint), replaces)
	switch {
	case errors.Is(err, objstore.ErrUncertain):
		current, hintVersion, readErr := c.readHint(ctx, id)
		if readErr != nil || current != name {
			return state{}, fmt.Errorf("the outcome of the commit is unknown: %w", err)
		}
		s.hint = hintVersion
		return s, nil
	case errors.Is(err, objstore.ErrConflict):
		return state{}, ErrConflict
	}
	return s, err
}

func (c builtinCatalog) verify(ctx context.Context, id Identity, s state) error {
	name, _, err := c.readHint(ctx, id)
	if errors.Is(err, ErrNotFound) || err == nil && c.files.uri(name) != s.location {
		return ErrConflict
	}
	return err
}
