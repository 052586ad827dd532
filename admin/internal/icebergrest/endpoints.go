package icebergrest

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// namespace holds all tables.
const namespace = "default"

// call is an authenticated request.
type call struct {
	o       *Options
	request *http.Request
	who     security.Client
}

type object map[string]any

type identifier struct {
	Namespace [1]string `json:"namespace"`
	Name      string    `json:"name"`
}

type identifierPage struct {
	Identifiers   []identifier `json:"identifiers"`
	NextPageToken *string      `json:"next-page-token"`
}

type loadedTable struct {
	Location string          `json:"metadata-location"`
	Metadata json.RawMessage `json:"metadata"`
}

// config accepts any warehouse parameter: there is only one warehouse, and some clients require a name. The store's properties are
// defaults, because a reader in another network may need its own endpoint.
func (c *call) config() (any, error) {
	var endpoints []string
	for _, route := range routes {
		endpoints = append(endpoints, strings.Replace(route.pattern, Prefix+"/v1", "/v1/{prefix}", 1))
	}
	return object{"defaults": c.o.Catalog.ClientConfig(), "overrides": object{}, "endpoints": endpoints}, nil
}

// unsupported refuses writes with 403, which clients neither retry nor treat as a commit with an unknown outcome.
func (c *call) unsupported() (any, error) {
	if c.request.Method == http.MethodGet || c.request.Method == http.MethodHead {
		return nil, errNoEndpoint.with("this Iceberg REST catalog has no endpoint %.300q: %s/v1/config lists them", c.request.URL.Path, Prefix)
	}
	return nil, errForbidden.with("this catalog is read-only: brokers write its tables from the topics that have iceberg.mode")
}

func checkNamespace(name string) error {
	if name != namespace {
		return errNoNamespace.with("namespace %.300q does not exist: all tables are in %q", name, namespace)
	}
	return nil
}

func (c *call) listNamespaces() (any, error) {
	if parent := c.request.URL.Query().Get("parent"); parent != "" {
		return object{"namespaces": [][]string{}}, checkNamespace(parent)
	}
	return object{"namespaces": [][]string{{namespace}}}, nil
}

func (c *call) loadNamespace() (any, error) {
	return object{"namespace": []string{namespace}, "properties": object{}}, checkNamespace(c.request.PathValue("namespace"))
}

func (c *call) namespaceExists() (any, error) {
	return nil, checkNamespace(c.request.PathValue("namespace"))
}

// listViews is for clients that list views together with tables, whatever the advertised endpoints.
func (c *call) listViews() (any, error) {
	return identifierPage{Identifiers: []identifier{}}, checkNamespace(c.request.PathValue("namespace"))
}

// dropMetrics accepts a scan report without reading it.
func (*call) dropMetrics() (any, error) { return nil, nil }

// listTables uses the last name of a page as its token, which therefore reveals no hidden table.
func (c *call) listTables() (any, error) {
	if err := checkNamespace(c.request.PathValue("namespace")); err != nil {
		return nil, err
	}
	query := c.request.URL.Query()
	limit := math.MaxInt
	if query.Has("pageSize") {
		size, err := strconv.Atoi(query.Get("pageSize"))
		if err != nil || size < 1 {
			return nil, errBadRequest.with("pageSize %.40q is not a positive integer", query.Get("pageSize"))
		}
		if query.Has("pageToken") { // without it, the specification requires the complete list
			limit = size
		}
	}
	names, err := c.o.Catalog.Tables(c.request.Context())
	if err != nil {
		return nil, c.warehouseError(err)
	}
	may := c.o.Rights(c.who)
	page := identifierPage{Identifiers: []identifier{}}
	for _, name := range names {
		topic, valid := topicOf(name)
		if !valid || name <= query.Get("pageToken") || !may(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, topic) {
			continue
		}
		if len(page.Identifiers) == limit {
			page.NextPageToken = &page.Identifiers[limit-1].Name
			break
		}
		page.Identifiers = append(page.Identifiers, identifier{[1]string{namespace}, name})
	}
	return page, nil
}

// loadTable returns all snapshots, which include those that snapshots=refs asks for.
func (c *call) loadTable() (any, error) { return c.load(kmsg.ACLOperationRead) }

func (c *call) tableExists() (any, error) {
	_, err := c.load(kmsg.ACLOperationDescribe)
	return nil, err
}

// load authorizes before it reads the warehouse, so a denial does not depend on whether the table exists.
func (c *call) load(operation kmsg.ACLOperation) (*loadedTable, error) {
	name := c.request.PathValue("table")
	topic, valid := topicOf(name)
	// Java resolves a metadata table such as default.orders.snapshots only after a NoSuchTableException for the namespace default.orders.
	if in := c.request.PathValue("namespace"); in != namespace || !valid {
		return nil, errNoTable.with("table %.300q does not exist in namespace %.300q", name, in)
	}
	if !c.o.Rights(c.who)(operation, kmsg.ACLResourceTypeTopic, topic) {
		return nil, c.deny(operation, topic)
	}
	location, metadata, err := c.o.Catalog.Load(c.request.Context(), name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoTable.with("table %.300q does not exist: see `streambus iceberg status %s`", name, topic)
	}
	if err != nil {
		return nil, c.warehouseError(err)
	}
	return &loadedTable{location, metadata}, nil
}

// topicOf returns the topic whose ACLs protect a table.
func topicOf(table string) (topic string, valid bool) {
	topic, _, _ = strings.Cut(table, "~")
	return topic, controller.ValidateTopicName(topic) == nil
}

func (c *call) deny(operation kmsg.ACLOperation, topic string) error {
	resource := kmsg.ACLResourceTypeTopic.String() + ":" + topic
	c.o.Audit(audit.Event{
		Event: audit.Denied, Principal: c.who.Principal.String(), Groups: c.who.Groups.String(), Host: c.who.Address.String(), Listener: "ADMIN",
		API: c.request.Pattern, Operation: operation.String(), Resource: resource, Code: strconv.Itoa(errForbidden.Code),
	})
	return errForbidden.with("%s needs %s permission on %s", c.who.Principal, operation, resource)
}

func (c *call) warehouseError(err error) error {
	if !errors.Is(c.request.Context().Err(), context.Canceled) {
		c.o.Failed(err)
	}
	return errWarehouse
}
