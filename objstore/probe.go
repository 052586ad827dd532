package objstore

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Probe finds out whether the store can be written, read and deleted from, and keeps the conditions of Put: some servers answer 200 and overwrite.
// Such a store is refused with ErrIgnoresConditions, as two leaders of a partition would overwrite each other's manifests there. Any other error
// says nothing against the store: it may be out of reach for a moment.
func (s *Store) Probe(ctx context.Context) error {
	var id [8]byte
	s.o.Env.Rand.Read(id[:])
	name := "probe-" + hex.EncodeToString(id[:])
	put := func(text string, replaces Version) (Version, error) {
		return s.Put(ctx, name, strings.NewReader(text+hex.EncodeToString(id[:])), replaces)
	}
	first, err := put("first ", Absent)
	if err != nil {
		return err
	}
	err = s.probe(ctx, name, first, put)
	if deleted := s.Delete(context.WithoutCancel(ctx), name); err == nil {
		err = deleted
	}
	return err
}

func (s *Store) probe(ctx context.Context, name string, first Version, put func(text string, replaces Version) (Version, error)) error {
	if _, err := put("second ", Absent); !errors.Is(err, ErrConflict) {
		return s.notRefused(err, "it has created an object that was there (If-None-Match: *)")
	}
	if _, err := put("third ", first); err != nil {
		return err
	}
	if _, err := put("fourth ", first); !errors.Is(err, ErrConflict) {
		return s.notRefused(err, "it has replaced a version that was no longer there (If-Match)")
	}
	var text strings.Builder
	if _, err := s.Get(ctx, name, 1, 4, &text); err != nil {
		return err
	}
	if text.String() != "hird" {
		return fmt.Errorf("%s: it has answered %q to a request for 4 bytes of %q", s, text.String(), "third")
	}
	return nil
}

// notRefused is what it means that a store has not refused a Put: err is why there was no answer, or nil.
func (s *Store) notRefused(err error, what string) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("%s can't be used: %w: %s. Two nodes would overwrite each other's work there", s, ErrIgnoresConditions, what)
}
