// Command bucket emulates a remote object store for the tiered-storage rows of test/bench/compare. It implements the S3 upload API over TLS and
// reads every byte, but stores only small objects, so that it does not compete with the measured broker for memory or disk.
package main

import (
	"bytes"
	"encoding/xml"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/wakeful"
)

// largestKept is more than a manifest has.
const largestKept = 1 << 20

type bucket struct {
	mu      sync.Mutex
	objects map[string]object
	puts    int
}

type object struct {
	etag     string
	size     int64
	modified time.Time
	data     []byte // nil if it is larger than largestKept
}

func main() {
	wakeful.Relaunch()
	listen := flag.String("listen", "127.0.0.1:9000", "address, host:port")
	identity := flag.String("identity", "", "PEM file with the key and the certificate")
	flag.Parse()
	fmt.Fprintln(os.Stderr, "bucket:", serve(*listen, *identity))
	os.Exit(1)
}

// serve returns only after an error. identity is a file with a key and its certificate.
func serve(listen, identity string) error {
	l, err := env.System().Net.Listen("tcp", listen) // without pacing, like StreamBus's connections within a machine
	if err != nil {
		return err
	}
	s := &http.Server{Handler: &bucket{objects: map[string]object{}}, ReadHeaderTimeout: time.Minute}
	return s.ServeTLS(l, identity, identity)
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	data, err := keptOf(r)
	if err != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	o, there := b.objects[r.URL.Path]
	switch {
	case r.Method == http.MethodDelete:
		delete(b.objects, r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut && r.Header.Get("If-Match") != o.etag:
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodPut:
		b.puts++
		o = object{strconv.Quote(strconv.Itoa(b.puts)), r.ContentLength, time.Now(), data}
		b.objects[r.URL.Path] = o
		w.Header().Set("ETag", o.etag)
	case r.URL.Query().Has("list-type"):
		b.list(w, r)
	case r.URL.RawQuery != "" || there && o.data == nil: // another operation, or an object that was not kept
		w.WriteHeader(http.StatusNotImplemented)
	case !there:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("ETag", o.etag)
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(o.data))
	}
}

// list implements ListObjectsV2 with a single page. b.mu is held.
func (b *bucket) list(w http.ResponseWriter, r *http.Request) {
	type entry struct {
		Key          string
		Size         int64
		LastModified time.Time
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []entry
	}
	query := r.URL.Query()
	for _, path := range slices.Sorted(maps.Keys(b.objects)) {
		_, key, _ := strings.Cut(path[1:], "/")
		if o := b.objects[path]; strings.HasPrefix(key, query.Get("prefix")) && key > query.Get("start-after") {
			result.Contents = append(result.Contents, entry{key, o.size, o.modified})
		}
	}
	_ = xml.NewEncoder(w).Encode(result) // fails only if the client has gone
}

// keptOf reads the body of a request.
func keptOf(r *http.Request) ([]byte, error) {
	if r.ContentLength <= largestKept {
		return io.ReadAll(r.Body)
	}
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, make([]byte, 256<<10))
	return nil, err
}
