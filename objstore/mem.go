package objstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Mem is a bucket in memory, for tests and the simulator. It behaves as S3 does: the version of an object is the MD5 of its bytes, so equal bytes are
// the same version again. Several Stores may use one Mem, as several nodes use one bucket.
type Mem struct {
	clock env.Clock

	mu      sync.Mutex
	objects map[string]memObject
	names   nameIndex // of objects, and of some that have been deleted
	faults  func(call, name string) Fault

	latency   time.Duration
	bandwidth int64
}

type memObject struct {
	data     []byte // never changed
	version  Version
	modified time.Time
}

// Fault is what goes wrong with one request. The zero value is a request that succeeds.
type Fault struct {
	Delay            time.Duration // before the request is applied
	Status           int           // of HTTP, answered without carrying it out
	Lost             bool          // applied, but the connection breaks before the response
	Late             time.Duration // the connection breaks at once, and a put or delete is applied that much later
	Cut              int64         // a get's connection breaks after so many bytes
	IgnoresCondition bool          // a put is applied although its condition does not hold
}

// The default network resembles that of a cloud's store.
const (
	memLatency   = 50 * time.Millisecond
	memBandwidth = 80 << 20
)

// NewMem returns an empty bucket. Each request takes 50 ms of the clock's time, and transfers 80 MiB per second, so tests should run in
// virtual time. With an env.FakeClock, which stands still while its test waits, requests take no time.
func NewMem(clock env.Clock) *Mem {
	m := &Mem{clock: clock, objects: map[string]memObject{}, faults: func(string, string) Fault { return Fault{} }}
	if env.RunningClock(clock) == clock {
		m.SetNetwork(memLatency, memBandwidth)
	}
	return m
}

// SetNetwork sets the latency of each request, and the bytes per second of each connection; 0 means no limit.
func (m *Mem) SetNetwork(latency time.Duration, bandwidth int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latency = latency
	m.bandwidth = bandwidth
}

// memConnection carries a body at the bucket's bandwidth.
type memConnection struct {
	ctx  context.Context
	m    *Mem
	body io.Reader
}

func (c memConnection) Read(p []byte) (int, error) {
	c.m.mu.Lock()
	bandwidth := c.m.bandwidth
	c.m.mu.Unlock()
	if bandwidth == 0 {
		return c.body.Read(p)
	}
	n, err := c.body.Read(p[:min(len(p), 64<<10)])
	if !env.Sleep(c.ctx, c.m.clock, time.Duration(n)*time.Second/time.Duration(bandwidth)) {
		return 0, context.Cause(c.ctx)
	}
	return n, err
}

// SetFaults has f decide on the fault of each request from now on: call is put, get, list or delete. f may be called by several goroutines.
func (m *Mem) SetFaults(f func(call, name string) Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = f
}

// Store returns a Store of that prefix in the bucket.
func (m *Mem) Store(prefix string, o Options) *Store { return newStore("mem://bucket", prefix, m, o) }

// Names returns the names of all objects with that prefix, sorted. It is no request, so it has no fault.
func (m *Mem) Names(prefix string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var names []string
	for name := range m.scan(prefix, "") {
		names = append(names, name)
	}
	return names
}

// scan returns the objects with a prefix whose names are above after, in order. The caller holds mu.
func (m *Mem) scan(prefix, after string) iter.Seq2[string, memObject] {
	return func(yield func(string, memObject) bool) {
		for _, name := range m.names.from(max(prefix, after)) {
			o, exists := m.objects[name]
			if !strings.HasPrefix(name, prefix) || exists && name > after && !yield(name, o) {
				return
			}
		}
	}
}

// nameIndex is a sorted set. Additions are merged when it is read, so that filling and listing a large bucket is not quadratic.
type nameIndex struct{ sorted, added []string }

// from returns the names that are not below first.
func (x *nameIndex) from(first string) []string {
	slices.Sort(x.added)
	added := slices.DeleteFunc(slices.Compact(x.added), func(name string) bool {
		_, known := slices.BinarySearch(x.sorted, name)
		return known
	})
	x.added = nil
	end := len(x.sorted)
	x.sorted = append(x.sorted, added...)
	for i, name := range slices.Backward(added) {
		at, _ := slices.BinarySearch(x.sorted[:end], name)
		copy(x.sorted[at+i+1:], x.sorted[at:end])
		x.sorted[at+i] = name
		end = at
	}
	at, _ := slices.BinarySearch(x.sorted, first)
	return x.sorted[at:]
}

// Peek returns an object's bytes, which must not be changed, or nil if there is none.
func (m *Mem) Peek(name string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.objects[name].data
}

// Poke replaces an object behind the back of all who use the bucket; nil deletes it.
func (m *Mem) Poke(name string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if data == nil {
		m.remove(name)
		return
	}
	m.store(name, data)
}

func (m *Mem) store(name string, data []byte) Version {
	sum := md5.Sum(data)
	v := Version(hex.EncodeToString(sum[:]))
	if _, exists := m.objects[name]; !exists {
		m.names.added = append(m.names.added, name)
	}
	m.objects[name] = memObject{data, v, m.clock.Now()}
	return v
}

// remove deletes an object. It rebuilds the index when half of its names are those of deleted objects.
func (m *Mem) remove(name string) {
	delete(m.objects, name)
	if len(m.names.sorted)+len(m.names.added) > 2*len(m.objects) {
		m.names = nameIndex{added: slices.Collect(maps.Keys(m.objects))}
	}
}

var errBroken = errors.New("connection reset")

// begin waits as the fault says, and returns it.
func (m *Mem) begin(ctx context.Context, call, name string) (Fault, error) {
	m.mu.Lock()
	faults := m.faults
	latency := m.latency
	m.mu.Unlock()
	f := faults(call, name)
	if delay := latency + f.Delay; delay > 0 {
		t := m.clock.NewTimer(delay)
		defer t.Stop()
		select {
		case <-t.C():
		case <-ctx.Done():
			return f, transportError(context.Cause(ctx))
		}
	}
	if f.Status != 0 {
		return f, responseError(f.Status, "", http.StatusText(f.Status))
	}
	return f, nil
}

// change carries out a put or a delete, in time or late.
func (m *Mem) change(ctx context.Context, call, name string, do func(f Fault) error) error {
	f, err := m.begin(ctx, call, name)
	switch {
	case err != nil:
		return err
	case f.Late > 0:
		m.clock.AfterFunc(f.Late, func() { _ = do(f) })
		return transportError(errBroken)
	}
	if err := do(f); err != nil && !f.Lost {
		return err
	}
	if f.Lost {
		return transportError(errBroken)
	}
	return nil
}

func (m *Mem) put(ctx context.Context, name string, content Content, replaces Version) (v Version, err error) {
	data := make([]byte, content.Size())
	if _, err := io.ReadFull(memConnection{ctx, m, io.NewSectionReader(content, 0, content.Size())}, data); err != nil {
		return "", permanent(err)
	}
	err = m.change(ctx, "put", name, func(f Fault) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.objects[name].version != replaces && replaces != Any && !f.IgnoresCondition {
			return responseError(http.StatusPreconditionFailed, "PreconditionFailed", "")
		}
		made := m.store(name, data)
		if f.Late == 0 {
			v = made
		}
		return nil
	})
	return v, err
}

func (m *Mem) delete(ctx context.Context, name string) error {
	return m.change(ctx, "delete", name, func(Fault) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.remove(name)
		return nil
	})
}

func (m *Mem) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	f, err := m.begin(ctx, "get", name)
	if err != nil {
		return Object{}, nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	o, ok := m.objects[name]
	size := int64(len(o.data))
	switch {
	case f.Lost || f.Late > 0:
		return Object{}, nil, transportError(errBroken)
	case !ok:
		return Object{}, nil, responseError(http.StatusNotFound, "NoSuchKey", "")
	case is != Absent && is != o.version:
		return Object{}, nil, responseError(http.StatusPreconditionFailed, "PreconditionFailed", "")
	case from >= size && (from > 0 || length >= 0):
		return Object{}, nil, responseError(http.StatusRequestedRangeNotSatisfiable, "InvalidRange", "")
	}
	data := o.data[from:]
	if length >= 0 {
		data = data[:min(length, int64(len(data)))]
	}
	if f.Cut > 0 && f.Cut < int64(len(data)) {
		data = data[:f.Cut]
	}
	return Object{Size: size, Version: o.version}, io.NopCloser(memConnection{ctx, m, bytes.NewReader(data)}), nil
}

func (m *Mem) list(ctx context.Context, at cursor) (page, error) {
	f, err := m.begin(ctx, "list", at.prefix)
	if err == nil && (f.Lost || f.Late > 0) {
		err = transportError(errBroken)
	}
	if err != nil {
		return page{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var objects []Object
	for name, o := range m.scan(at.prefix, max(at.after, at.token)) {
		objects = append(objects, Object{Name: name, Size: int64(len(o.data)), Modified: o.modified})
		if len(objects) == maxPageSize {
			return page{objects, at.resume(name)}, nil
		}
	}
	return page{objects: objects}, nil
}
