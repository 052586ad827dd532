package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// TestMain makes sure that no test finds the credentials of whoever runs it, or looks for those of the machine.
func TestMain(m *testing.M) {
	if os.Getenv("OBJSTORE_URL") == "" {
		for _, v := range os.Environ() {
			if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "AZURE_") || strings.HasPrefix(name, "GOOGLE_") || name == "STORAGE_EMULATOR_HOST" {
				os.Unsetenv(name)
			}
		}
		os.Setenv("AWS_ACCESS_KEY_ID", "access")
		os.Setenv("AWS_SECRET_ACCESS_KEY", "s3cret")
		os.Setenv("AZURE_STORAGE_KEY", "czNjcmV0")
	}
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Exit(m.Run())
}

func open(t testing.TB, url string) *Store {
	t.Helper()
	s, err := Open(url, Options{Env: env.System()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestConformance holds every kind of store to the same promises. OBJSTORE_URL=s3://bucket/prefix?endpoint=... runs it on a real server, with the
// credentials of the environment, and with larger sizes; OBJSTORE_CREATE=1 creates the bucket first.
func TestConformance(t *testing.T) {
	if url := os.Getenv("OBJSTORE_URL"); url != "" {
		s := open(t, url)
		if os.Getenv("OBJSTORE_CREATE") != "" {
			createBucket(t, s)
		}
		rounds := 300
		if testing.Short() {
			rounds = 20
		}
		conformance(t, s, rounds, 64<<20)
		return
	}
	for name, make := range map[string]func(t *testing.T) *Store{
		"file": func(t *testing.T) *Store { return open(t, "file://"+t.TempDir()) },
		"mem": func(t *testing.T) *Store {
			return instantMem().Store("pre/fix", Options{Env: env.System()})
		},
		"s3": func(t *testing.T) *Store { return fakeS3(t, objectLock) },
		"gs": func(t *testing.T) *Store { return open(t, "gs://bucket/pre/fix?endpoint="+fakeGCS(t)) },
		"azblob": func(t *testing.T) *Store {
			return open(t, "azblob://bucket/pre/fix?account=name&endpoint="+fakeAzure(t))
		},
	} {
		t.Run(name, func(t *testing.T) { conformance(t, make(t), 10, 5<<20) })
	}
}

func createBucket(t *testing.T, s *Store) {
	var err error
	switch b := s.b.(type) {
	case *s3Store:
		var resp *http.Response
		resp, err = b.send(t.Context(), s3Request{method: http.MethodPut})
		if err == nil {
			resp.Body.Close()
		}
	case *gcsStore:
		var resp *http.Response
		if resp, err = b.send(t.Context(), http.MethodPost, "/storage/v1/b", url.Values{"project": {"test"}}, nil, strings.NewReader(`{"name":"`+b.bucket+`"}`)); err == nil {
			resp.Body.Close()
		}
	case *azureStore:
		_, err = b.c.Create(t.Context(), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func conformance(t *testing.T, s *Store, rounds int, large int64) {
	ctx := t.Context()
	t.Run("probe", func(t *testing.T) {
		if err := s.Probe(ctx); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("conditions", func(t *testing.T) { conditions(t, s) })
	t.Run("ranges", func(t *testing.T) { ranges(t, s) })
	t.Run("list", func(t *testing.T) { listing(t, s) })
	t.Run("large", func(t *testing.T) { largeObject(t, s, large) })
	t.Run("one winner", func(t *testing.T) { oneWinner(t, s, rounds) })
}

func put(t testing.TB, s *Store, name, text string, replaces Version) Version {
	t.Helper()
	v, err := s.Put(t.Context(), name, strings.NewReader(text), replaces)
	if err != nil {
		t.Fatal(err)
	}
	if v == Absent {
		t.Fatalf("%s: put %s returned no version", s, name)
	}
	return v
}

func get(t testing.TB, s *Store, name string) (string, Object) {
	t.Helper()
	var b strings.Builder
	o, err := s.Get(t.Context(), name, 0, -1, &b)
	if err != nil {
		t.Fatal(err)
	}
	return b.String(), o
}

func wantError(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func conditions(t *testing.T, s *Store) {
	ctx := t.Context()
	_, err := s.Put(ctx, "conditions/none", strings.NewReader("x"), "1234567890")
	wantError(t, err, ErrConflict)
	first := put(t, s, "conditions/a", "one", Absent)
	_, err = s.Put(ctx, "conditions/a", strings.NewReader("two"), Absent)
	wantError(t, err, ErrConflict)
	text, o := get(t, s, "conditions/a")
	if text != "one" || o.Version != first || o.Size != 3 {
		t.Errorf("%q with %+v, want one with version %s", text, o, first)
	}
	second := put(t, s, "conditions/a", "two", first)
	_, err = s.Put(ctx, "conditions/a", strings.NewReader("three"), first)
	wantError(t, err, ErrConflict)
	if text, o := get(t, s, "conditions/a"); text != "two" || o.Version != second || second == first {
		t.Errorf("%q with %+v, want two with version %s, not %s", text, o, second, first)
	}
	for range 2 { // the second time there is nothing
		if err := s.Delete(ctx, "conditions/a"); err != nil {
			t.Fatal(err)
		}
	}
	_, err = s.Put(ctx, "conditions/a", strings.NewReader("four"), second)
	wantError(t, err, ErrConflict)
	_, err = s.Get(ctx, "conditions/a", 0, -1, io.Discard)
	wantError(t, err, ErrNotFound)
	put(t, s, "conditions/a", "five", Absent)
	for _, name := range []string{"conditions/a", "conditions/new"} {
		put(t, s, name, "six", Any)
		if text, _ := get(t, s, name); text != "six" {
			t.Errorf("%s has %q after an unconditional put", name, text)
		}
	}
}

func ranges(t *testing.T, s *Store) {
	put(t, s, "ranges", "0123456789", Absent)
	for _, c := range []struct {
		from, length int64
		want         string
	}{{0, -1, "0123456789"}, {0, 1, "0"}, {0, 10, "0123456789"}, {3, 4, "3456"}, {7, -1, "789"}, {9, 1, "9"}, {8, 100, "89"}} {
		var b strings.Builder
		o, err := s.Get(t.Context(), "ranges", c.from, c.length, &b)
		if err != nil || b.String() != c.want || o.Size != 10 || o.Version == Absent {
			t.Errorf("%d bytes from %d on: %q with %+v, %v; want %q", c.length, c.from, b.String(), o, err, c.want)
		}
	}
	_, err := s.Get(t.Context(), "ranges", 10, 5, io.Discard)
	wantError(t, err, ErrRange)
}

// listing needs more names than there are in a page.
func listing(t *testing.T, s *Store) {
	want := []string{"list/a", "list/a-b", "list/a/b", "list/a/b-c", "list/a/b/c", "list/a0"}
	if s.String()[:4] == "file" || os.Getenv("OBJSTORE_FOLDERS") != "" { // a name can't be a file and a directory
		want = []string{"list/a-b", "list/a/b-c", "list/a/b/c", "list/a0"}
	}
	for i := range 1005 {
		want = append(want, fmt.Sprintf("list/many/%06d", i))
	}
	put(t, s, "listed", "x", Absent)
	put(t, s, "lis", "x", Absent)
	var wg sync.WaitGroup
	for part := range 8 {
		wg.Go(func() {
			for i := part; i < len(want); i += 8 {
				if _, err := s.Put(t.Context(), want[i], strings.NewReader("12345"), Absent); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for prefix, want := range map[string][]string{"list/": want, "list/many/0010": want[len(want)-5:], "nothing": nil} {
		var got []string
		for o, err := range s.List(t.Context(), prefix) {
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, o.Name); o.Size != 5 || o.Modified.IsZero() || time.Until(o.Modified) > 24*time.Hour {
				t.Errorf("%+v", o)
			}
		}
		byComponent := slices.SortedFunc(slices.Values(want), func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) })
		if !slices.Equal(got, want) && (os.Getenv("OBJSTORE_FOLDERS") == "" || !slices.Equal(got, byComponent)) {
			t.Errorf("prefix %q: %d names, want %d: %.200q", prefix, len(got), len(want), got)
		}
	}
	for after, want := range map[string][]string{"a": want, want[0]: want[1:], "list/b": want[len(want)-1005:], "list/many/001002": want[len(want)-2:], "list0": nil} {
		got := names(t, s.ListAfter(t.Context(), "list/", after))
		if !slices.Equal(got, want) && os.Getenv("OBJSTORE_FOLDERS") == "" {
			t.Errorf("after %q: %d names, want %d: %.200q", after, len(got), len(want), got[:min(len(got), 10)])
		}
	}
	for o, err := range s.List(t.Context(), "list/many/") { // a caller may stop
		if err != nil || o.Name != "list/many/000000" {
			t.Error(o, err)
		}
		break
	}
}

// largeObject is put as the log puts it: a header, spans of files, a footer.
func largeObject(t *testing.T, s *Store, size int64) {
	whole := make([]byte, size)
	rand.NewChaCha8([32]byte{1}).Read(whole)
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(whole); err != nil {
		t.Fatal(err)
	}
	content := Join(bytes.NewReader(whole[:100]), io.NewSectionReader(f, 100, size/2), io.NewSectionReader(f, 100+size/2, size-size/2-200), bytes.NewReader(whole[size-100:]))
	if _, err := s.Put(t.Context(), "large", content, Absent); err != nil {
		t.Fatal(err)
	}
	for _, r := range [][2]int64{{0, -1}, {size / 3, 1 << 20}} {
		var b bytes.Buffer
		o, err := s.Get(t.Context(), "large", r[0], r[1], &b)
		want := whole[r[0]:]
		if r[1] > 0 {
			want = want[:r[1]]
		}
		if err != nil || o.Size != size || !bytes.Equal(b.Bytes(), want) {
			t.Errorf("%d bytes from %d on: %d came, of an object with %d: %v", r[1], r[0], b.Len(), o.Size, err)
		}
	}
}

// oneWinner has many writers replace the same version at once, some of them by the same bytes.
func oneWinner(t *testing.T, s *Store, rounds int) {
	version := put(t, s, "race", "start", Absent)
	for round := range rounds {
		var mu sync.Mutex
		var winners []Version
		var wg sync.WaitGroup
		for i := range 16 {
			wg.Go(func() {
				v, err := s.Put(context.Background(), "race", strings.NewReader(fmt.Sprintf("round %d writer %d", round, i)), version)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					winners = append(winners, v)
				} else if !errors.Is(err, ErrConflict) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if _, o := get(t, s, "race"); len(winners) != 1 || o.Version != winners[0] {
			t.Fatalf("round %d: %d writers have replaced version %s: %q, now it is %s", round, len(winners), version, winners, o.Version)
		}
		version = winners[0]
	}
}
