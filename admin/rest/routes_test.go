package rest

import (
	"encoding/json"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/admin/rpc"
)

func TestEveryRPCHasARoute(t *testing.T) {
	has := map[string]bool{}
	for i := range routes {
		has[routes[i].procedure()] = true
	}
	for spec := range rpc.New(rpc.Options{}).Specs() {
		if !has[spec.Procedure] {
			t.Errorf("%s has no row in routes.go", spec.Procedure)
		}
	}
}

func TestOpenAPIDescribesAllRoutes(t *testing.T) {
	w := httptest.NewRecorder()
	New(rpc.New(rpc.Options{}).Server).ServeHTTP(w, httptest.NewRequest("GET", "/v1/openapi.json", nil))
	var document struct {
		Paths map[string]map[string]struct {
			OperationID, Summary string
			Parameters           []struct{ Name, In string }
		}
		Components struct{ Schemas map[string]any }
	}
	if err := json.Unmarshal(w.Body.Bytes(), &document); err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for _, r := range routes {
		o := document.Paths[r.path][strings.ToLower(r.method)]
		if o.Summary == "" || ids[o.OperationID] {
			t.Errorf("%s %s: %+v", r.method, r.path, o)
		}
		ids[o.OperationID] = true
		for _, name := range r.inPath() {
			found := false
			for _, p := range o.Parameters {
				found = found || p.Name == name && p.In == "path"
			}
			if !found && r.body != valueBody {
				t.Errorf("%s %s: %s is not described", r.method, r.path, name)
			}
		}
	}
	for _, ref := range regexp.MustCompile(`"#/components/schemas/(\w+)"`).FindAllStringSubmatch(w.Body.String(), -1) {
		if document.Components.Schemas[ref[1]] == nil {
			t.Errorf("there is no schema %s", ref[1])
		}
	}
}

// If the server rejects all callers, every route responds with that error: none panics on an empty request.
func TestRoutesRejectUnauthenticatedRequests(t *testing.T) {
	h := New(rpc.New(rpc.Options{}).Server)
	for _, r := range routes {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(r.method, regexp.MustCompile(`{\w+}`).ReplaceAllString(r.path, "x"), strings.NewReader("")))
		if w.Code != 401 || !strings.Contains(w.Body.String(), "SASL_AUTHENTICATION_FAILED") {
			t.Errorf("%s %s: %d %s", r.method, r.path, w.Code, w.Body)
		}
	}
}

// Pages of other origins may send a GET, over REST and over Connect, which accepts it for methods that declare no side effects.
func TestOnlyMethodsWithoutSideEffectsUseGET(t *testing.T) {
	safe := map[string]bool{}
	for spec := range rpc.New(rpc.Options{}).Specs() {
		options, _ := descriptor(spec).Options().(*descriptorpb.MethodOptions)
		safe[spec.Procedure] = options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
	}
	for _, r := range routes {
		if (r.method == "GET") != safe[r.procedure()] {
			t.Errorf("%s %s: NO_SIDE_EFFECTS is %v", r.method, r.path, safe[r.procedure()])
		}
	}
}
