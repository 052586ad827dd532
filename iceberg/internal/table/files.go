package table

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"uuid"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// maxMetadataBytes limits every object that is read whole, except data files.
const maxMetadataBytes = 128 << 20

// files reads and writes the objects of a warehouse.
type files struct {
	store      *objstore.Store
	base       string // the store's URI, with a trailing slash
	formerBase string // another such URI that existing tables may have, or ""
	rand       env.Rand
}

func (f files) uri(name string) string { return f.base + name }

func (f files) isFormerURI(uri, name string) bool {
	return f.formerBase != "" && uri == f.formerBase+name
}

// object is the inverse of uri. It accepts other spellings of the scheme, such as Hadoop's s3a:// and file:/.
func (f files) object(uri string) (string, error) {
	name, ok := strings.CutPrefix(withoutScheme(uri), withoutScheme(f.base))
	if !ok && f.formerBase != "" {
		name, ok = strings.CutPrefix(withoutScheme(uri), withoutScheme(f.formerBase))
	}
	if !ok {
		return "", fmt.Errorf("%s is outside the warehouse %s", uri, f.base)
	}
	return name, nil
}

func withoutScheme(uri string) string {
	if _, after, ok := strings.Cut(uri, ":/"); ok {
		uri = after
	}
	return strings.TrimLeft(uri, "/")
}

func (f files) random() (b [16]byte) {
	f.rand.Read(b[:])
	return b
}

func (f files) uuid() string {
	b := f.random()
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return uuid.UUID(b).String()
}

// create writes an object with a random name, which can conflict only with an earlier attempt of the same call.
func (f files) create(ctx context.Context, name string, content objstore.Content) (uri string, err error) {
	_, err = f.store.Put(ctx, name, content, objstore.Absent)
	if errors.Is(err, objstore.ErrConflict) {
		_, err = f.store.Get(ctx, name, 0, 1, io.Discard)
	}
	if err != nil {
		return "", err
	}
	return f.uri(name), nil
}

// ensure writes an object unless it exists, and returns its actual content.
func (f files) ensure(ctx context.Context, name, content string) (string, error) {
	data, _, err := f.read(ctx, name)
	if errors.Is(err, objstore.ErrNotFound) {
		if _, err := f.store.Put(ctx, name, strings.NewReader(content), objstore.Absent); !errors.Is(err, objstore.ErrConflict) {
			return content, err
		}
		data, _, err = f.read(ctx, name)
	}
	return string(data), err
}

func (f files) read(ctx context.Context, name string) ([]byte, objstore.Version, error) {
	var data bytes.Buffer
	object, err := f.store.Get(ctx, name, 0, maxMetadataBytes, &data)
	if err == nil && object.Size > maxMetadataBytes {
		err = fmt.Errorf("%s exceeds the limit of %d bytes", f.uri(name), maxMetadataBytes)
	}
	return data.Bytes(), object.Version, err
}

// readAvro reads and decodes a manifest or manifest list.
func readAvro[T any](ctx context.Context, f files, uri string, decode func([]byte) ([]T, error)) ([]T, error) {
	name, err := f.object(uri)
	if err != nil {
		return nil, err
	}
	data, _, err := f.read(ctx, name)
	if err != nil {
		return nil, err
	}
	records, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("decoding %s: %w", uri, err)
	}
	return records, nil
}

// manifests reads the manifest list of a snapshot, which may be nil.
func (f files) manifests(ctx context.Context, s *spec.Snapshot) ([]spec.ManifestFile, error) {
	if s == nil {
		return nil, nil
	}
	manifests, err := readAvro(ctx, f, s.ManifestList, spec.DecodeManifestList)
	if err != nil {
		return nil, err
	}
	// A list that is truncated at the end of a block is valid Avro. The summaries of other engines may be inexact.
	found := countLive(manifests).Files
	if expected := counters(s)[totalFiles]; found != expected && parseFileName(s.ManifestList).own {
		return nil, fmt.Errorf("manifest list %s has %d data files, but its snapshot counts %d", s.ManifestList, found, expected)
	}
	return manifests, nil
}
