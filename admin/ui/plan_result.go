package ui

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/internal/plans"
)

// A confirmation redirects to the page that shows its effect, so that Back and a reload work. The address names the plan, whose outcome
// tells that page what was changed.

const resultField = "done"

// announceResult completes the outcome of a plan that has succeeded.
func (v *visit) announceResult() {
	next, err := url.Parse(v.outcome.Next)
	if err != nil || v.claim.ID == "" || v.outcome.Done == "" {
		return
	}
	v.outcome.Done += " at " + formatClock(time.Now()) + "."
	query := next.Query()
	query.Set(resultField, v.claim.ID)
	next.RawQuery = query.Encode()
	v.outcome.Next = next.String()
}

// showResult shows the change that has led to a page, and hides its field from the page's links.
func (v *visit) showResult() {
	query := v.r.URL.Query()
	id := query.Get(resultField)
	if id == "" || v.r.Method != http.MethodGet {
		return
	}
	if earlier, state := v.outcomeOf(id); state == plans.Applied {
		v.Done = earlier.Done
	}
	query.Del(resultField)
	v.r = v.r.Clone(v.r.Context())
	v.r.URL.RawQuery = query.Encode()
	v.r.Form.Del(resultField)
}

// outcomeOf returns an empty outcome unless the ledger has that of a plan of this user.
func (v *visit) outcomeOf(id string) (o outcome, state plans.State) {
	entry := v.Plans.Read(id, v.principal)
	_ = json.Unmarshal(entry.Result, &o)
	return o, entry.State
}

// firstNames lists the start of a list, for a sentence that gives its length.
func firstNames(names []string) string {
	const shown = 10
	return strings.Join(slices.Concat(names[:min(len(names), shown)], when(len(names) > shown, "and others")), ", ")
}
