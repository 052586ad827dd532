package objstore

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// The servers here answer as Google's and Azure's documentation says, for the calls that this package makes, from a bucket in memory. The
// compatibility tests run the same suite on the emulators that others wrote.

// instantMem is for tests of the protocols, which run in real time.
func instantMem() *Mem {
	m := NewMem(env.System().Clock)
	m.SetNetwork(0, 0)
	return m
}

func serve(t testing.TB, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

// sendObject answers a GET, with a range or without.
func sendObject(w http.ResponseWriter, r *http.Request, m *Mem, name string, is Version) error {
	from, length := int64(0), int64(-1)
	header := r.Header.Get("Range") + r.Header.Get("X-Ms-Range")
	if first, last, ok := strings.Cut(strings.TrimPrefix(header, "bytes="), "-"); ok {
		from, _ = strconv.ParseInt(first, 10, 64)
		if end, err := strconv.ParseInt(last, 10, 64); err == nil {
			length = end - from + 1
		}
	}
	o, body, err := m.get(r.Context(), name, from, length, is)
	if err != nil {
		return err
	}
	data, _ := io.ReadAll(body)
	w.Header().Set("X-Goog-Generation", string(o.Version))
	w.Header().Set("ETag", `"`+string(o.Version)+`"`)
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	if header != "" {
		w.Header().Set("Content-Range", "bytes "+strconv.FormatInt(from, 10)+"-"+strconv.FormatInt(from+int64(len(data))-1, 10)+"/"+strconv.FormatInt(o.Size, 10))
		w.WriteHeader(http.StatusPartialContent)
	}
	w.Write(data)
	return nil
}

// checkedBody returns the body of an upload, which must have its checksum in the header.
func checkedBody(t testing.TB, r *http.Request, h hash.Hash, header, prefix string) Content {
	data, _ := io.ReadAll(io.TeeReader(r.Body, h))
	if want := prefix + base64.StdEncoding.EncodeToString(h.Sum(nil)); r.Header.Get(header) != want {
		t.Errorf("%s is %q, want %q", header, r.Header.Get(header), want)
	}
	return bytes.NewReader(data)
}

// listFrom returns a page that includes the name first, and its continuation token.
func listFrom(r *http.Request, m *Mem, first, token string) ([]Object, string) {
	at := cursor{prefix: r.URL.Query().Get("prefix"), token: token}
	if last := len(first) - 1; last >= 0 {
		at.after = first[:last] + string(first[last]-1) + "\xff"
	}
	p, _ := m.list(r.Context(), at)
	if p.next == nil {
		return p.objects, ""
	}
	return p.objects, p.next.token
}

func fakeGCS(t testing.TB) string { return serveGCS(t, instantMem()) }

func serveGCS(t testing.TB, m *Mem) string {
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		name, _ := strings.CutPrefix(r.URL.Path, "/storage/v1/b/bucket/o/")
		is := Version(q.Get("ifGenerationMatch"))
		var err error
		switch {
		case r.Method == http.MethodPost && r.URL.Path == "/upload/storage/v1/b/bucket/o" && q.Get("uploadType") == "media":
			if is == "0" {
				is = Absent
			} else if !q.Has("ifGenerationMatch") {
				is = Any
			}
			var v Version
			if v, err = m.put(r.Context(), q.Get("name"), checkedBody(t, r, crc32.New(crc32.MakeTable(crc32.Castagnoli)), "X-Goog-Hash", "crc32c="), is); err == nil {
				json.NewEncoder(w).Encode(map[string]any{"generation": v})
			}
		case r.Method == http.MethodGet && r.URL.Path == "/storage/v1/b/bucket/o":
			page, next := listFrom(r, m, q.Get("startOffset"), q.Get("pageToken"))
			items := []map[string]any{}
			for _, o := range page { // as after a lifecycle rule has changed the storage class
				items = append(items, map[string]any{"name": o.Name, "size": strconv.FormatInt(o.Size, 10), "timeCreated": o.Modified.UTC(), "updated": o.Modified.AddDate(0, 1, 0).UTC()})
			}
			json.NewEncoder(w).Encode(map[string]any{"items": items, "nextPageToken": next})
		case r.Method == http.MethodGet && q.Get("alt") == "media":
			err = sendObject(w, r, m, name, is)
		case r.Method == http.MethodDelete:
			if err = m.delete(r.Context(), name); err == nil {
				w.WriteHeader(http.StatusNoContent)
			}
		default:
			err = responseError(http.StatusBadRequest, "", r.URL.Path)
		}
		var e *Error
		if errors.As(err, &e) {
			w.WriteHeader(e.Status)
			json.NewEncoder(w).Encode(map[string]any{"error": map[string]any{"message": "told by Google", "errors": []any{map[string]any{"reason": "conditionNotMet"}}}})
		}
	})
}

func fakeAzure(t testing.TB) string {
	type blob struct {
		Name         string `xml:"Name"`
		LastModified string `xml:"Properties>Last-Modified"`
		Length       int64  `xml:"Properties>Content-Length"`
		Folder       bool   `xml:"Metadata>hdi_isfolder,omitempty"`
	}
	type results struct {
		XMLName xml.Name `xml:"EnumerationResults"`
		Blobs   []blob   `xml:"Blobs>Blob"`
		Next    string   `xml:"NextMarker"`
	}
	m := instantMem()
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/bucket"), "/")
		is := Version(strings.Trim(r.Header.Get("If-Match"), `"`))
		var err error
		switch {
		case r.Method == http.MethodPut && r.Header.Get("X-Ms-Blob-Type") == "BlockBlob":
			if is == Absent && r.Header.Get("If-None-Match") != "*" {
				is = Any
			}
			var v Version
			if v, err = m.put(r.Context(), name, checkedBody(t, r, md5.New(), "Content-MD5", ""), is); err == nil {
				w.Header().Set("ETag", `"`+string(v)+`"`)
				w.WriteHeader(http.StatusCreated)
			}
		case r.Method == http.MethodGet && r.URL.Query().Get("comp") == "list":
			page, next := listFrom(r, m, r.URL.Query().Get("startFrom"), r.URL.Query().Get("marker"))
			out := results{Next: next}
			if len(page) > 0 { // a hierarchical namespace lists directories too
				out.Blobs = []blob{{path.Dir(page[0].Name), page[0].Modified.UTC().Format(http.TimeFormat), 0, r.URL.Query().Get("include") == "metadata"}}
			}
			for _, o := range page {
				out.Blobs = append(out.Blobs, blob{o.Name, o.Modified.UTC().Format(http.TimeFormat), o.Size, false})
			}
			w.Header().Set("Content-Type", "application/xml")
			xml.NewEncoder(w).Encode(out)
		case r.Method == http.MethodGet:
			err = sendObject(w, r, m, name, is)
		case r.Method == http.MethodDelete:
			if err = m.delete(r.Context(), name); err == nil {
				w.WriteHeader(http.StatusAccepted)
			}
		default:
			err = responseError(http.StatusBadRequest, "InvalidHeaderValue", "")
		}
		var e *Error
		if errors.As(err, &e) {
			code := map[error]string{ErrNotFound: "BlobNotFound", ErrConflict: "ConditionNotMet"}[e.kind]
			if e.kind == ErrConflict && is == Absent {
				e.Status, code = http.StatusConflict, "BlobAlreadyExists"
			}
			w.Header().Set("X-Ms-Error-Code", code)
			w.WriteHeader(e.Status)
		}
	})
}
