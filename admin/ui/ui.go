// Package ui is the web console: server-rendered HTML pages, with forms that change the cluster. It has no permissions of its own. Pages call
// package admin/rpc as the user that package admin has authenticated. The URL holds the state of a page, and JavaScript is optional.
//
// Read ui.go first: it handles each request. parts.go defines the components of a page, page.html renders them, and commands.go builds the
// equivalent shell commands. plans.go previews and applies every change. views.go lists the routes; each page has its own file.
package ui

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect/v2"
	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/rest"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

//go:embed page.html console.css console.js forms.js replay.js favicon.svg
var files embed.FS

var pageTemplate = template.Must(template.ParseFS(files, "page.html"))

// policy is the Content-Security-Policy. It allows only same-origin resources, and forbids framing.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxForm limits the size of a form, which may contain a record to produce.
const maxForm = 4 << 20

// view builds a page or handles a form. An error is shown in place of the missing content.
type view func(*visit) error

// Options are the console's dependencies.
type Options struct {
	Server *connect.Server // the admin API
	// LogIn checks a password and returns the cookie of a session. LogOut returns the cookie that ends it.
	LogIn  func(r *http.Request, user, password string) (*http.Cookie, error)
	LogOut func(*http.Request) *http.Cookie
	// EndSession invalidates the cookie of a request, and all copies of it. It may be nil.
	EndSession func(*http.Request) error
	// SingleSignOn may be nil, and so may LogIn.
	SingleSignOn SingleSignOn
	// IcebergCatalog is set if this listener serves the Iceberg REST catalog.
	IcebergCatalog bool
	// Address returns the client address of an active broker, or "" if there is none.
	Address func() string
	// Schemas provides the schemas for decoding records. It is nil if there is no registry.
	Schemas *schemas.Registry
	// Registry is the REST API of the built-in schema registry, or nil if that is disabled.
	Registry http.Handler
	// InactiveNodes returns the brokers that are fenced or shutting down. It may be nil.
	InactiveNodes func() []int32
	// Rights evaluates a user's ACLs, to select the pages that are offered. If it is nil, all are.
	Rights func(security.Client) rpc.Rights
	// Plans is set by package admin. If it is nil, only this handler knows which of its plans have been applied.
	Plans *plans.Ledger
}

// console is the state that all requests share.
type console struct {
	Options
}

// New returns the handler of all pages. The context of a request must have its user, see rpc.WithUser.
func New(o Options) http.Handler {
	if o.InactiveNodes == nil {
		o.InactiveNodes = func() []int32 { return nil }
	}
	if o.Plans == nil {
		o.Plans = plans.New(0, nil)
	}
	mux, c := http.NewServeMux(), &console{Options: o}
	for pattern, v := range views {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { c.serve(v, w, r) })
	}
	for _, name := range []string{"console.css", "console.js", "forms.js", "replay.js", "favicon.svg"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			setHeaders(w)
			w.Header().Set("Cache-Control", "no-cache")
			http.ServeFileFS(w, r, files, name)
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		c.serve(func(v *visit) error {
			v.Title = "Page not found"
			return kafkaproto.ErrResourceNotFound.With("page %.200s not found", r.URL.Path)
		}, w, r)
	})
	return mux
}

func setHeaders(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// visit holds an HTTP request and the page being built for it.
type visit struct {
	page
	*console
	confirmation
	principal  string
	rights     rpc.Rights
	shell      shell
	r          *http.Request
	w          http.ResponseWriter
	redirectTo string // set after a form has succeeded
	status     int    // of the response
	streamed   bool   // the view writes the response itself
}

func (c *console) serve(show view, w http.ResponseWriter, r *http.Request) {
	setHeaders(w)
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	v := &visit{console: c, r: r, w: w, status: http.StatusOK}
	v.Title, v.Path = "StreamBus", r.URL.Path
	user, err := rpc.UserOf(r.Context())
	v.rights = func(kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return true }
	if err == nil && c.Rights != nil {
		v.rights = c.Rights(user.Client)
	}
	v.Menu = v.menu()
	if v.mustLogIn(err) {
		if err = nil; !isSessionPath(r.URL.Path) {
			http.Redirect(w, r, loginURL(r), http.StatusSeeOther)
			return
		}
	}
	if err == nil {
		if user.LoggedIn {
			v.User = user.Principal.Name
		}
		v.principal = user.Principal.String()
		v.shell = newShell(r, v.User, &c.Options)
		if err = parseForm(r); err == nil {
			v.showResult()
			err = show(v)
			if !isSessionPath(v.Path) {
				v.Outage = outageNotice(v.InactiveNodes(), v.Parts, v.Errors)
			}
			v.Command = v.shell.withBootstrap(v.Command)
		}
	}
	if v.streamed {
		return
	}
	if err != nil {
		v.fail(err)
	} else if v.redirectTo != "" {
		http.Redirect(w, r, v.redirectTo, http.StatusSeeOther)
		return
	}
	var out bytes.Buffer
	if err := pageTemplate.Execute(&out, &v.page); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(out.Len()))
	w.WriteHeader(v.status)
	_, _ = w.Write(out.Bytes())
}

// begin sends the page built so far. send then streams the rest.
func (v *visit) begin() error {
	v.streamed = true
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.Header().Set("X-Accel-Buffering", "no")
	return v.send("begin", &v.page)
}

func (v *visit) send(template string, data any) error {
	if err := pageTemplate.ExecuteTemplate(v.w, template, data); err != nil {
		return err
	}
	return http.NewResponseController(v.w).Flush()
}

// fail shows an error on the page, and sets the response status from it.
func (v *visit) fail(err error) {
	e := rpc.Error(err)
	v.errors([]*v1.Error{rpc.DetailOf(e)})
	v.status = rest.Status(e)
	if v.r.Method == http.MethodGet && v.r.PathValue("topic") != "" && v.Summary == nil && rpc.DetailOf(e).Name == "UNKNOWN_TOPIC_OR_PARTITION" {
		v.Tabs = nil
		v.Errors[len(v.Errors)-1] = "Topic or partition not found (UNKNOWN_TOPIC_OR_PARTITION)"
	}
}

// errors shows the partial failures of a call.
func (v *visit) errors(list []*v1.Error) {
	for _, e := range list {
		v.Errors = append(v.Errors, messageOf(e))
	}
}

func messageOf(e *v1.Error) string {
	if strings.Contains(e.Message, e.Name) {
		return e.Message
	}
	return e.Message + " (" + e.Name + ")"
}

func errorText(err error) string { return messageOf(rpc.DetailOf(rpc.Error(err))) }

func denied(err error) bool {
	return err != nil && rpc.Error(err).Code() == connect.CodePermissionDenied
}
