package objstore

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
)

// Probe tests conditional writes, range reads, listing and deletion on temporary objects. ErrUnsupported means that the store lacks one of these
// and must not be used. Any other error may be transient, such as an outage or a missing permission.
func (s *Store) Probe(ctx context.Context) error {
	var id [8]byte
	s.o.Env.Rand.Read(id[:])
	p := &probe{s: s, name: "probe-" + hex.EncodeToString(id[:])}
	var err error
	for _, step := range []func(context.Context) error{p.mountOptions, p.conditionalWrites, p.rangeRead, p.listing} {
		if err = step(ctx); err != nil {
			break
		}
	}
	var e *Error
	if errors.As(err, &e) && e.Status == http.StatusNotImplemented {
		err = p.unsupported("%v", err)
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.o.Patience)
	defer cancel()
	for _, name := range p.created {
		if deleteErr := s.Delete(cleanup, name); err == nil {
			err = deleteErr
		}
	}
	return err
}

type probe struct {
	s       *Store
	name    string // of the first object, and the prefix of the others
	created []string
}

func (p *probe) unsupported(format string, args ...any) error {
	return fmt.Errorf("%s can't be used: %w: %w", p.s, ErrUnsupported, fmt.Errorf(format, args...))
}

func (p *probe) put(ctx context.Context, name, text string, replaces Version) (Version, error) {
	v, err := p.s.Put(ctx, name, strings.NewReader(text+" "+name), replaces)
	if err == nil && !slices.Contains(p.created, name) {
		p.created = append(p.created, name)
	}
	return v, err
}

func (p *probe) conditionalWrites(ctx context.Context) error {
	first, err := p.put(ctx, p.name, "first", Absent)
	if err != nil {
		return err
	}
	if err := p.expectConflict(ctx, "second", Absent, "an existing object (If-None-Match: *)"); err != nil {
		return err
	}
	_, err = p.put(ctx, p.name, "third", first)
	if errors.Is(err, ErrConflict) && !errors.Is(err, ErrUncertain) {
		return p.unsupported("it rejected a write with the current version (If-Match)")
	}
	if err != nil {
		return err
	}
	return p.expectConflict(ctx, "fourth", first, "a newer version (If-Match)")
}

func (p *probe) expectConflict(ctx context.Context, text string, replaces Version, victim string) error {
	_, err := p.put(ctx, p.name, text, replaces)
	switch {
	case err == nil:
		return p.unsupported("%w: it overwrote %s, so two nodes could overwrite each other's manifests", ErrIgnoresConditions, victim)
	case errors.Is(err, ErrConflict):
		return nil
	}
	return err
}

func (p *probe) rangeRead(ctx context.Context) error {
	var text strings.Builder
	_, err := p.s.Get(ctx, p.name, 1, 4, &text)
	if errors.Is(err, errTransformed) {
		return p.unsupported("a range read failed: %v", errTransformed)
	}
	if err != nil {
		return err
	}
	if text.String() != "hird" {
		return p.unsupported("a range read returned %q instead of %q", text.String(), "hird")
	}
	return nil
}

func (p *probe) listing(ctx context.Context) error {
	for _, suffix := range []string{"-b", "-a"} {
		if _, err := p.put(ctx, p.name+suffix, "listed", Absent); err != nil {
			return err
		}
	}
	want := slices.Sorted(slices.Values(p.created))
	if err := p.expectListing("listing by prefix", p.s.listUnfiltered(ctx, p.name, ""), want); err != nil {
		return err
	}
	if _, ok := p.s.b.(*s3Store); ok {
		return p.expectListing("listing with start-after", p.s.listUnfiltered(ctx, p.name, want[0]), want[1:])
	}
	// The other services include the start, and their emulators may ignore it. ListAfter tolerates both, but cannot notice an omission.
	return p.expectListing("listing from a name", p.s.ListAfter(ctx, p.name, want[0]), want[1:])
}

func (p *probe) expectListing(what string, listing iter.Seq2[Object, error], want []string) error {
	var got []string
	for o, err := range listing {
		var e *Error
		if errors.As(err, &e) && e.Status == http.StatusBadRequest && (e.Code == "InvalidRequest" || e.Code == "InvalidArgument") {
			return p.unsupported("it rejected %s, as S3 directory buckets do: %v", what, err)
		}
		if err != nil {
			return err
		}
		if got = append(got, o.Name); len(got) > len(want) {
			break
		}
	}
	if !slices.Equal(got, want) {
		return p.unsupported("%s returned %q instead of %q; listings must be complete and sorted", what, got, want)
	}
	return nil
}
