package objstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/streambus/streambus/internal/system/env"
)

// hungStore returns a store in which opening the object "hung" blocks, because it is a named pipe. resume ends that, and waits for all calls.
func hungStore(t *testing.T, calls int64) (s *Store, path string, resume func()) {
	root := t.TempDir()
	path = filepath.Join(root, "hung")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := Open("file://"+root, Options{Env: env.System(), Patience: 200 * time.Millisecond, Attempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	b := s.b.(*dirBackend)
	b.calls = semaphore.NewWeighted(calls)
	return s, path, func() {
		writer, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(b.calls.Acquire(t.Context(), calls), writer.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		b.calls.Release(calls)
		s.o.Patience = time.Minute
	}
}

func TestAbandonedWriteChangesNothing(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*Store) error{
		"delete": func(s *Store) error { return s.Delete(t.Context(), "hung") },
		"put": func(s *Store) error {
			_, err := s.Put(t.Context(), "hung", strings.NewReader("late"), Any)
			return err
		},
	} {
		s, path, resume := hungStore(t, maxDirCalls)
		err := write(s)
		if wantError(t, err, ErrUncertain); err != nil && !strings.Contains(err.Error(), s.String()) {
			t.Errorf("%s: the error does not name the store: %v", name, err)
		}
		resume()
		if info, err := os.Stat(path); err != nil || info.Mode().Type() != fs.ModeNamedPipe {
			t.Errorf("the abandoned %s has changed the object: %v", name, err)
		}
		if left, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".tmp/*")); len(left) > 0 {
			t.Errorf("the abandoned %s has left %q", name, left)
		}
		put(t, s, "next", "x", Absent)
	}
}

func TestAbandonedCallsAreLimited(t *testing.T) {
	t.Parallel()
	s, _, resume := hungStore(t, 2)
	for range 2 {
		_, err := s.Get(t.Context(), "hung", 0, -1, io.Discard)
		wantError(t, err, errTimeout)
	}
	_, err := s.Put(t.Context(), "next", strings.NewReader("x"), Absent)
	if wantError(t, err, errNotSent); errors.Is(err, ErrUncertain) {
		t.Errorf("a put that has not begun is uncertain: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	wantError(t, s.Probe(ctx), context.DeadlineExceeded)
	for _, err := range s.List(ctx, "") {
		wantError(t, err, context.DeadlineExceeded)
	}
	resume()
	put(t, s, "next", "x", Absent)
}

// failingContent has bytes that cannot be read.
type failingContent struct{ err error }

func (failingContent) Size() int64 { return 1 }

func (c failingContent) ReadAt([]byte, int64) (int, error) { return 0, c.err }

func TestUnreadableContentCreatesNoFile(t *testing.T) {
	t.Parallel()
	s := open(t, "file://"+t.TempDir())
	_, err := s.Put(t.Context(), "a", failingContent{fs.ErrNotExist}, Absent)
	wantError(t, err, fs.ErrNotExist)
	_, err = s.Get(t.Context(), "a", 0, -1, io.Discard)
	wantError(t, err, ErrNotFound)
}
