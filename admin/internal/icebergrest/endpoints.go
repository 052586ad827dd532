package icebergrest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// call is an authenticated request.
type call struct {
	o       *Options
	request *http.Request
	who     security.Client
}

type object map[string]any

type identifier struct {
	Namespace []string `json:"namespace"`
	Name      string   `json:"name"`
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
	defaults := map[string]string{}
	maps.Copy(defaults, c.o.Catalog.ClientConfig())
	if _, ok := TokenOf(c.request); ok {
		defaults["token-exchange-enabled"] = "false" // Java then renews its token with the password
	}
	return object{"defaults": defaults, "overrides": object{}, "endpoints": endpoints}, nil
}

// unsupported rejects writes with 403, which clients neither retry nor treat as a commit with an unknown outcome.
func (c *call) unsupported() (any, error) {
	if c.request.Method == http.MethodGet || c.request.Method == http.MethodHead {
		return nil, errNoEndpoint.with("this Iceberg REST catalog has no endpoint %.300q: %s/v1/config lists them", c.request.URL.Path, Prefix)
	}
	return nil, errForbidden.with("this catalog is read-only: brokers write its tables from the topics that have iceberg.mode")
}

func (c *call) namespace() string { return parseNamespace(c.request.PathValue("namespace")) }

func (c *call) listNamespaces() (any, error) {
	namespaces, err := c.visibleTables()
	if err != nil {
		return nil, err
	}
	parent := parseNamespace(c.request.URL.Query().Get("parent"))
	parents := []string{""}
	if parent != "" {
		parents = findNamespaces(namespaces, parent)
	}
	if len(parents) == 0 {
		return nil, noSuchNamespace(parent)
	}
	children := [][]string{}
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		if slices.Contains(parents, parentOf(name)) {
			children = append(children, strings.Split(name, "."))
		}
	}
	return object{"namespaces": children}, nil
}

func (c *call) loadNamespace() (any, error) {
	if err := c.checkNamespace(c.namespace()); err != nil {
		return nil, err
	}
	return object{"namespace": strings.Split(c.namespace(), "."), "properties": object{}}, nil
}

func (c *call) namespaceExists() (any, error) { return nil, c.checkNamespace(c.namespace()) }

// listViews is for clients that list views together with tables, whatever the advertised endpoints.
func (c *call) listViews() (any, error) {
	return identifierPage{Identifiers: []identifier{}}, c.checkNamespace(c.namespace())
}

// dropMetrics accepts a scan report without reading it.
func (*call) dropMetrics() (any, error) { return nil, nil }

// listTables uses the last name of a page as its token, which therefore reveals no hidden table.
func (c *call) listTables() (any, error) {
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
	names, err := c.tablesIn(c.namespace())
	if err != nil {
		return nil, err
	}
	levels := strings.Split(c.namespace(), ".")
	page := identifierPage{Identifiers: []identifier{}}
	for _, name := range names {
		if name <= query.Get("pageToken") {
			continue
		}
		if len(page.Identifiers) == limit {
			page.NextPageToken = &page.Identifiers[limit-1].Name
			break
		}
		page.Identifiers = append(page.Identifiers, identifier{levels, name})
	}
	return page, nil
}

func (c *call) loadTable() (any, error) {
	query := c.request.URL.Query()
	snapshots := query.Get("snapshots")
	if query.Has("snapshots") && snapshots != "all" && snapshots != "refs" {
		return nil, errBadRequest.with("snapshots is %.40q, but must be all or refs", snapshots)
	}
	table, err := c.load(kmsg.ACLOperationRead)
	if err == nil && snapshots == "refs" {
		table.Metadata, err = withReferencedSnapshots(table.Metadata)
	}
	return table, err
}

func (c *call) tableExists() (any, error) {
	_, err := c.load(kmsg.ACLOperationDescribe)
	return nil, err
}

// load authorizes against the topic of the table that the identifier resolves to, and loads that very table. A table whose topic the client
// may not describe is treated like one that does not exist, so the response reveals neither the table nor its topic.
func (c *call) load(operation kmsg.ACLOperation) (*loadedTable, error) {
	given := c.request.PathValue("table")
	// Java resolves a metadata table such as default.orders.snapshots only after a NoSuchTableException for the namespace default.orders.
	missing := errNoTable.with("table %.300q does not exist in namespace %.300q: see `streambus iceberg status`", given, c.namespace())
	namesake, valid := topicOf(given)
	if !valid {
		return nil, missing
	}
	name, err := c.namer().Resolve(c.request.Context(), c.namespace(), given)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, c.warehouseError(err)
	}
	may := func(operation kmsg.ACLOperation, topic string) bool {
		return c.o.Rights(c.who)(operation, kmsg.ACLResourceTypeTopic, topic)
	}
	switch topic, found := topicOf(name); {
	case found && may(operation, topic):
	case found && may(kmsg.ACLOperationDescribe, topic):
		return nil, c.deny(operation, topic)
	case c.namespace() == icebergconfig.DefaultNamespace && !may(operation, namesake):
		c.audit(operation, cmp.Or(topic, namesake))
		return nil, c.forbidden(operation, namesake)
	default:
		if found {
			c.audit(operation, topic)
		}
		return nil, missing
	}
	location, metadata, err := c.o.Catalog.Load(c.request.Context(), name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, missing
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
	c.audit(operation, topic)
	return c.forbidden(operation, topic)
}

func (c *call) audit(operation kmsg.ACLOperation, topic string) {
	c.o.Audit(audit.Event{
		Event: audit.Denied, Principal: c.who.Principal.String(), Groups: c.who.Groups.String(), Host: c.who.Address.String(), Listener: "ADMIN",
		API: c.request.Pattern, Operation: operation.String(), Resource: topicResource(topic), Code: strconv.Itoa(errForbidden.Code),
	})
}

func (c *call) forbidden(operation kmsg.ACLOperation, topic string) error {
	return errForbidden.with("%s needs %s permission on %s", c.who.Principal, operation, topicResource(topic))
}

func topicResource(topic string) string { return kmsg.ACLResourceTypeTopic.String() + ":" + topic }

func (c *call) warehouseError(err error) error {
	if !errors.Is(c.request.Context().Err(), context.Canceled) {
		c.o.Failed(err)
	}
	return errWarehouse
}
