package kafkaproto

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// FetchApart reads an answer to Fetch from a stream and leaves long records to its caller, who can pass them on without looking at them.
type FetchApart struct {
	Version int16
	// Least is the length from which a partition's records are left to Take.
	Least int
	// Take must consume the next n bytes of the stream. They are the records of the answer's nth partition, counted from 0 over all topics.
	Take func(nth, n int) error
}

var errFetchTooShort = errors.New("Fetch response exceeds its frame") //lint:ignore ST1005 Fetch is the name of the API

// Read reads a frame of size bytes, and appends it to dst. The records that Take got are empty there.
func (a FetchApart) Read(dst []byte, in *bufio.Reader, size int) ([]byte, error) {
	w := fetchWalk{FetchApart: a, in: in, out: dst, left: size, compact: a.Version >= 12}
	w.copy(4) // the correlation id
	w.tags()
	w.copy(w.since(1, 4) + w.since(7, 2+4)) // the throttle; the error and the session
	for topics := w.length(4); topics > 0 && w.err == nil; topics-- {
		if a.Version >= 13 {
			w.copy(len(TopicID{}))
		} else {
			w.copy(w.length(2))
		}
		for partitions := w.length(4); partitions > 0 && w.err == nil; partitions-- {
			w.partition()
		}
		w.tags()
	}
	w.copy(w.left)
	return w.out, w.err
}

// fetchWalk is the state of FetchApart.Read. After an error its methods do nothing.
type fetchWalk struct {
	FetchApart
	in      *bufio.Reader
	out     []byte
	left    int // of the frame
	compact bool
	nth     int
	err     error
}

func (w *fetchWalk) partition() {
	w.copy(4 + 2 + 8 + w.since(4, 8) + w.since(5, 8)) // its number, the error and three offsets
	if w.Version >= 4 {
		for aborted := w.length(4); aborted > 0 && w.err == nil; aborted-- {
			w.copy(8 + 8)
			w.tags()
		}
	}
	w.copy(w.since(11, 4)) // the preferred replica
	w.records()
	w.tags()
	w.nth++
}

func (w *fetchWalk) records() {
	at := len(w.out)
	n := w.length(4)
	if n == 0 || n < w.Least {
		w.copy(n)
		return
	}
	if w.compact {
		w.out = append(w.out[:at], 1)
	} else {
		w.out = append(w.out[:at], 0, 0, 0, 0)
	}
	w.left -= n
	w.err = w.Take(w.nth, n)
}

// since is the length of a field that began with a version.
func (w *fetchWalk) since(version int16, length int) int {
	if w.Version < version {
		return 0
	}
	return length
}

// copy passes n bytes, and returns them.
func (w *fetchWalk) copy(n int) []byte {
	if n = w.within(int64(n)); w.err != nil {
		return nil
	}
	at := len(w.out)
	w.out, w.left = slices.Grow(w.out, n)[:at+n], w.left-n
	_, w.err = io.ReadFull(w.in, w.out[at:])
	return w.out[at:]
}

// within returns a number of bytes or entries if the frame has room for them, and else 0.
func (w *fetchWalk) within(n int64) int {
	if w.err == nil && n > int64(w.left) {
		w.err = errFetchTooShort
	}
	if w.err != nil {
		return 0
	}
	return int(max(n, 0))
}

// length passes the length of a text, of bytes or of a list, which has so many bytes unless it is compact. That of null is 0.
func (w *fetchWalk) length(bytes int) int {
	if w.compact {
		return w.within(w.varint() - 1)
	}
	switch b := w.copy(bytes); {
	case w.err != nil:
		return 0
	case bytes == 2:
		return w.within(int64(int16(binary.BigEndian.Uint16(b))))
	default:
		return w.within(int64(int32(binary.BigEndian.Uint32(b))))
	}
}

func (w *fetchWalk) varint() (n int64) {
	for i := range binary.MaxVarintLen32 {
		b := w.copy(1)
		if w.err != nil {
			return 0
		}
		if n |= int64(b[0]&0x7f) << (7 * i); b[0] < 0x80 {
			return n
		}
	}
	w.err = errFetchTooShort
	return 0
}

func (w *fetchWalk) tags() {
	if !w.compact {
		return
	}
	for n := w.within(w.varint()); n > 0 && w.err == nil; n-- {
		w.varint()
		w.copy(w.within(w.varint()))
	}
}
