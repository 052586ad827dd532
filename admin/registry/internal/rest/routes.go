package rest

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

type endpoint func(*call) (any, error)

var routes = compile(map[string]endpoint{
	"GET /":     root,
	"POST /":    root,
	"OPTIONS /": root, // HAProxy's default health check

	"GET /subjects":                                             current(listSubjects),
	"POST /subjects/{subject}":                                  lookUp,
	"DELETE /subjects/{subject}":                                deleteSubject,
	"GET /subjects/{subject}/metadata":                          current(getByMetadata),
	"GET /subjects/{subject}/versions":                          current(listVersions),
	"POST /subjects/{subject}/versions":                         register,
	"GET /subjects/{subject}/versions/{version}":                getVersion,
	"DELETE /subjects/{subject}/versions/{version}":             deleteVersion,
	"GET /subjects/{subject}/versions/{version}/schema":         textOf(getVersion),
	"GET /subjects/{subject}/versions/{version}/referencedby":   current(listReferrers),
	"POST /compatibility/subjects/{subject}/versions":           checkCompatibility,
	"POST /compatibility/subjects/{subject}/versions/{version}": checkCompatibility,

	"GET /schemas":                   current(listSchemas),
	"GET /schemas/types":             listTypes,
	"GET /schemas/ids/{id}":          getByID,
	"GET /schemas/ids/{id}/schema":   textOf(getByID),
	"GET /schemas/ids/{id}/subjects": current(listSubjectsOfID),
	"GET /schemas/ids/{id}/versions": current(listVersionsOfID),
	"GET /schemas/guids/{guid}":      getByGUID,
	"GET /schemas/guids/{guid}/ids":  current(listIDsOfGUID),

	"GET /config":              current(getConfig),
	"PUT /config":              updateConfig,
	"DELETE /config":           deleteConfig,
	"GET /config/{subject}":    current(getConfig),
	"PUT /config/{subject}":    updateConfig,
	"DELETE /config/{subject}": deleteConfig,
	"GET /mode":                current(getMode),
	"PUT /mode":                setMode,
	"DELETE /mode":             deleteMode,
	"GET /mode/{subject}":      current(getMode),
	"PUT /mode/{subject}":      setMode,
	"DELETE /mode/{subject}":   deleteMode,

	"GET /contexts":              current(listContexts),
	"DELETE /contexts/{context}": deleteContext,
	"GET /v1/metadata/id":        getClusterID,
	"GET /v1/metadata/version":   getServerVersion,
	"GET /v1/owner":              getOwner,
	"PUT /v1/owner":              adopt,
	"DELETE /v1/owner":           release,
})

// route is matched by segments. http.ServeMux can't be used, because its redirects and errors are not JSON.
type route struct {
	pattern  string
	method   string
	segments []string
	serve    endpoint
}

func compile(endpoints map[string]endpoint) (list []route) {
	for pattern, serve := range endpoints {
		method, path, _ := strings.Cut(pattern, " ")
		list = append(list, route{pattern: pattern, method: method, segments: split(path), serve: serve})
	}
	return list
}

// split keeps empty segments within a path: without them, /subjects//versions would name the subject "versions".
func split(path string) []string {
	return strings.Split(strings.TrimSuffix(strings.TrimLeft(path, "/"), "/"), "/")
}

func (r *route) matches(segments []string) bool {
	if len(segments) != len(r.segments) {
		return false
	}
	for i, want := range r.segments {
		if want != segments[i] && (segments[i] == "" || !strings.HasPrefix(want, "{")) {
			return false
		}
	}
	return true
}

// route finds the request's endpoint, and parses the path's parameters.
func (c *call) route() (*route, error) {
	segments := split(c.request.URL.EscapedPath())
	for i := range segments {
		segments[i], _ = url.PathUnescape(segments[i]) // EscapedPath is valid
	}
	c.context = state.DefaultContext
	if len(segments) > 2 && segments[0] == "contexts" {
		c.context = state.ParseContext(segments[1])
		c.scoped = true
		segments = segments[2:]
	}
	c.subject = c.context.Qualify("")
	method := c.request.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	code := state.RouteNotFound
	for i := range routes {
		if r := &routes[i]; r.matches(segments) {
			if r.method == method {
				if err := c.checkGlobalChange(r); err != nil {
					return nil, err
				}
				return r, c.parsePath(r.segments, segments)
			}
			code = state.MethodNotAllowed
		}
	}
	return nil, code.With("HTTP %d %s", code, http.StatusText(code.Status()))
}

// checkGlobalChange rejects a change of the global config or mode whose path has an empty subject or context, as /config/$SUBJECT has if
// the variable is unset. PUT /config/ passes for python-schema-registry-client, which has no other way to set the global level.
func (c *call) checkGlobalChange(r *route) error {
	path := "/" + strings.TrimLeft(c.request.URL.EscapedPath(), "/")
	global := r.method != http.MethodGet && len(r.segments) == 1 && r.segments[0] != ""
	if r.method == http.MethodPut && path == "/config/" && strings.HasPrefix(c.request.UserAgent(), "python-") {
		return nil
	}
	if global && (strings.HasSuffix(path, "/") || strings.Contains(path, "//")) {
		return state.InvalidSubject.With("the subject or context in the path is empty: to change the global setting, use /%s", r.segments[0])
	}
	return nil
}
