package table

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// mockCatalog is a REST catalog with the prefix "p". The names of its tables are unique across namespaces.
type mockCatalog struct {
	mu           sync.Mutex
	namespaces   []string
	tables       map[string]*spec.Metadata
	versions     map[string]int
	beforeCommit func(*spec.Metadata)
	forbidden    string            // a namespace
	renamedTo    map[string]string // namespaces, by table
	commitStatus int               // the response to an applied commit
}

func (f *fixture) useMockCatalog() *mockCatalog {
	c := &mockCatalog{tables: map[string]*spec.Metadata{}, versions: map[string]int{}, renamedTo: map[string]string{}}
	mux := http.NewServeMux()
	for pattern, handle := range map[string]func(*http.Request) (int, any){
		"GET /v1/config": func(*http.Request) (int, any) {
			return http.StatusOK, json.RawMessage(`{"defaults":{"prefix":"unused"},"overrides":{"prefix":"p"}}`)
		},
		"POST /v1/p/tables/rename":                         c.rename,
		"POST /v1/p/namespaces":                            c.createNamespace,
		"POST /v1/p/namespaces/{namespace}/tables":         c.create,
		"GET /v1/p/namespaces/{namespace}/tables/{table}":  func(r *http.Request) (int, any) { return c.load(r.PathValue("table")) },
		"POST /v1/p/namespaces/{namespace}/tables/{table}": c.commit,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			c.mu.Lock()
			defer c.mu.Unlock()
			namespace := r.PathValue("namespace")
			if namespace != "" && namespace == c.forbidden {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			if namespace != "" && (!slices.Contains(c.namespaces, namespace) || cmp.Or(c.renamedTo[r.PathValue("table")], namespace) != namespace) {
				http.NotFound(w, r)
				return
			}
			status, body := handle(r)
			w.WriteHeader(status)
			w.Write(must(json.Marshal(body)))
		})
	}
	server := httptest.NewServer(mux)
	f.Cleanup(server.Close)
	f.options.External = &ExternalCatalog{URL: server.URL, Namespace: "lake.raw"}
	f.restart()
	return c
}

// edit changes the catalog between requests. The argument of change is the table "orders".
func (c *mockCatalog) edit(change func(*spec.Metadata)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.tables["orders"])
	c.versions["orders"]++
}

func decode[T any](data []byte) T {
	var value T
	return *must(&value, json.Unmarshal(data, &value))
}

type jsonObject = map[string]json.RawMessage

func (c *mockCatalog) createNamespace(r *http.Request) (int, any) {
	request := decode[jsonObject](must(io.ReadAll(r.Body)))
	c.namespaces = append(c.namespaces, strings.Join(decode[[]string](request["namespace"]), "\x1f"))
	return http.StatusOK, request
}

func (c *mockCatalog) rename(r *http.Request) (int, any) {
	type identifier struct {
		Namespace []string
		Name      string
	}
	request := decode[struct{ Source, Destination identifier }](must(io.ReadAll(r.Body)))
	from, to := request.Source.Name, request.Destination.Name
	namespace := strings.Join(request.Destination.Namespace, "\x1f")
	switch {
	case c.tables[from] == nil || !slices.Contains(c.namespaces, namespace):
		return http.StatusNotFound, nil
	case c.tables[to] != nil:
		return http.StatusConflict, nil
	}
	c.tables[to] = c.tables[from]
	c.versions[to] = c.versions[from]
	c.renamedTo[to] = namespace
	delete(c.tables, from)
	return http.StatusOK, nil
}

func (c *mockCatalog) load(name string) (int, any) {
	m := c.tables[name]
	if m == nil {
		return http.StatusNotFound, nil
	}
	return http.StatusOK, map[string]any{"metadata": m, "metadata-location": fmt.Sprintf("%s/metadata/%05d-x.metadata.json", m.Location, c.versions[name])}
}

func (c *mockCatalog) create(r *http.Request) (int, any) {
	request := decode[jsonObject](must(io.ReadAll(r.Body)))
	name := decode[string](request["name"])
	if c.tables[name] != nil {
		return http.StatusConflict, nil
	}
	transform := spec.Transform(decode[spec.PartitionSpec](request["partition-spec"]).Fields[0].Transform)
	c.tables[name] = must(spec.NewMetadata("uuid-"+name, decode[string](request["location"]), decode[spec.Schema](request["schema"]), transform))
	c.tables[name].Properties = decode[map[string]string](request["properties"])
	c.tables[name].CurrentSnapshotID = new(int64(-1))
	return c.load(name)
}

func (c *mockCatalog) commit(r *http.Request) (int, any) {
	name := r.PathValue("table")
	m := c.tables[name]
	if c.beforeCommit != nil {
		c.beforeCommit(m)
	}
	request := decode[struct{ Requirements, Updates []jsonObject }](must(io.ReadAll(r.Body)))
	for _, requirement := range request.Requirements {
		if !holds(m, requirement) {
			return http.StatusConflict, nil
		}
	}
	for _, update := range request.Updates {
		apply(m, update)
	}
	c.versions[name]++
	status, body := c.load(name)
	return cmp.Or(c.commitStatus, status), body
}

func holds(m *spec.Metadata, requirement jsonObject) bool {
	kind := strings.TrimPrefix(decode[string](requirement["type"]), "assert-")
	switch kind {
	case "table-uuid":
		return m.UUID == decode[string](requirement["uuid"])
	case "ref-snapshot-id":
		return m.Refs[decode[string](requirement["ref"])].SnapshotID == decode[int64](requirement["snapshot-id"])
	}
	actual, known := map[string]int{
		"current-schema-id": m.CurrentSchemaID, "last-assigned-field-id": m.LastColumnID,
		"default-spec-id": m.DefaultSpecID, "last-assigned-partition-id": m.LastPartitionID,
	}[kind]
	return known && actual == decode[int](requirement[kind])
}

func apply(m *spec.Metadata, update jsonObject) {
	switch action := decode[string](update["action"]); action {
	case "add-schema":
		m.Schemas = append(m.Schemas, decode[spec.Schema](update["schema"]))
		m.LastColumnID = decode[int](update["last-column-id"])
	case "set-current-schema":
		m.CurrentSchemaID = decode[int](update["schema-id"])
	case "add-spec":
		m.Specs = append(m.Specs, decode[spec.PartitionSpec](update["spec"]))
		m.LastPartitionID++
	case "set-default-spec":
		m.DefaultSpecID = decode[int](update["spec-id"])
	case "add-snapshot":
		m.Snapshots = append(m.Snapshots, decode[spec.Snapshot](update["snapshot"]))
		m.LastSequence++
	case "set-snapshot-ref":
		m.Refs[decode[string](update["ref-name"])] = decode[spec.Ref](must(json.Marshal(update)))
		m.CurrentSnapshotID = new(m.Current().ID)
	case "remove-snapshots":
		m.RemoveSnapshots(decode[[]int64](update["snapshot-ids"]))
	case "set-properties":
		maps.Copy(m.Properties, decode[map[string]string](update["updates"]))
	case "remove-properties":
		for _, name := range decode[[]string](update["removals"]) {
			delete(m.Properties, name)
		}
	default:
		panic(action)
	}
}
