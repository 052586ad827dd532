package objstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

const (
	// maxPageSize is what all three clouds return at once.
	maxPageSize = 1000
	// pageTimeoutFactor times Options.Patience is the timeout of a page. A versioned S3 bucket keeps a delete marker for each deleted
	// object, and may take minutes to skip millions of them.
	pageTimeoutFactor = 20
)

// cursor is the position of a listing. It is immutable, so the request for a page can be repeated. Names include the store's prefix.
type cursor struct {
	prefix string
	after  string     // empty, or a name that begins with prefix. A backend may also return names that are not above it.
	token  string     // the continuation token; empty for the first page
	unread [][]string // takes the place of the token in a directory store
}

// page is one response of a listing. It may be empty although more pages follow.
type page struct {
	objects []Object
	next    *cursor // nil after the last page
}

// resume returns the cursor for a response's continuation token, or nil if it has none.
func (c cursor) resume(token string) *cursor {
	if token == "" {
		return nil
	}
	c.token = token
	return &c
}

// List returns the objects whose names begin with prefix, in the order of their names' bytes. It asks for a page when the one before is used up, so
// what is created or deleted meanwhile may or may not be there. Each page has its own timeout and retries, which continue where the page
// before ended. After an error it ends. A listing holds no resources between pages, so the caller may pause or abandon it.
//
// Stores with real directories, such as SeaweedFS, sort the slash first: a/b precedes a-b. Callers must accept both orders.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return s.ListAfter(ctx, prefix, "")
}

// ListAfter is List for the names above after. The store starts at that name, so earlier objects and their delete markers cost nothing.
func (s *Store) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for o, err := range s.listUnfiltered(ctx, prefix, after) {
			if (err != nil || o.Name > after) && !yield(o, err) {
				return
			}
		}
	}
}

type onPageKey struct{}

// OnPage returns a context whose listings call f for each page that arrives, also for an empty one. A job that reports its progress
// uses it, because a listing can advance through delete markers for a long time without returning an object. f runs on the goroutine
// that iterates.
func OnPage(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, onPageKey{}, f)
}

// listUnfiltered returns the objects as the store sends them.
func (s *Store) listUnfiltered(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		at := &cursor{prefix: s.prefix + prefix}
		if after != "" && after >= prefix {
			if !strings.HasPrefix(after, prefix) {
				return // all names with the prefix are below it
			}
			at.after = s.prefix + after
		}
		onPage, _ := ctx.Value(onPageKey{}).(func())
		for at != nil {
			var p page
			err := s.call(ctx, "list", prefix, read, 0, func(ctx context.Context, watch *watchdog) (_ int64, err error) {
				p, err = s.awaitPage(ctx, watch, *at)
				if err == nil && p.next != nil && at.token != "" && p.next.token == at.token {
					err = errors.New("the store returned the continuation token of the request again")
				}
				return 0, err
			})
			if err != nil {
				yield(Object{}, err)
				return
			}
			if onPage != nil {
				onPage()
			}
			for _, o := range p.objects {
				o.Name = strings.TrimPrefix(o.Name, s.prefix)
				if !yield(o, nil) {
					return
				}
			}
			at = p.next
		}
	}
}

// awaitPage is one attempt to get a page.
//
// A store that skips delete markers is as silent as a dead connection, but the two need opposite remedies. Canceling and repeating a slow
// request, as other calls do, starts its work over, so it never completes. Waiting for a dead connection delays the caller by minutes.
// So the first request stays open for the whole timeout of a page, and a second one runs beside it, which is replaced whenever it stalls too.
// The first page to arrive wins. Only an error of the first request ends the attempt, because the second must not spoil its work.
//
// Each stall is reported to Options.Observe, so a hung store shows as early as with other calls. It also counts towards Options.Attempts,
// so the long timeout is not multiplied by them.
func (s *Store) awaitPage(ctx context.Context, watch *watchdog, at cursor) (page, error) {
	watch.allow(pageTimeoutFactor * s.o.Patience)
	if s.IsDirectory() { // it has no connection to replace
		return s.b.list(ctx, at)
	}
	type result struct {
		page page
		err  error
	}
	results := make(chan result)
	var requests sync.WaitGroup
	defer requests.Wait()
	wanted, cancel := context.WithCancel(context.Background())
	defer cancel()
	send := func(first bool) context.CancelFunc {
		ctx, cancel := context.WithCancel(ctx)
		requests.Go(func() {
			p, err := s.b.list(ctx, at)
			if err != nil && !first {
				return
			}
			select {
			case results <- result{p, err}:
			case <-wanted.Done():
			}
		})
		return cancel
	}
	cancelFirst := send(true)
	defer cancelFirst()
	cancelSecond := func() {}
	defer func() { cancelSecond() }()
	began := s.o.Env.Clock.Now()
	for {
		stall := backoff.Delay(s.o.Patience/3, 2*s.o.Patience, watch.repeats)
		timer := s.o.Env.Clock.NewTimer(stall)
		select {
		case r := <-results:
			timer.Stop()
			return r.page, r.err
		case <-timer.C():
		}
		watch.repeats++
		if s.o.Observe != nil {
			text := fmt.Sprintf("no response after %v", s.o.Env.Clock.Now().Sub(began).Round(time.Millisecond))
			s.o.Observe(Request{Call: "list", Took: stall, Err: &Error{Text: text, cause: errTimeout}})
		}
		cancelSecond()
		cancelSecond = send(false)
	}
}
