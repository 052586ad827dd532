package ui

import (
	"encoding/base64"
	"encoding/json"
	"net/url"

	"github.com/streambus/streambus/admin/internal/budget"
)

const (
	ticketField    = "ticket"
	maxTicketBytes = 1 << 20
)

// ticket is a plan as the browser holds it, in one opaque field.
type ticket struct {
	ID      string
	Input   url.Values // the form of the preview; nil if the ticket is submitted with its form
	Pinned  url.Values `json:",omitempty"`
	Depends dependencies
}

func (t ticket) encode() string {
	text, _ := json.Marshal(t) // it has only strings
	return base64.RawURLEncoding.EncodeToString(text)
}

// readTicket decodes the submitted ticket, and makes its input the request's form.
func (v *visit) readTicket() (ticket, error) {
	t := ticket{Pinned: url.Values{}}
	text, err := base64.RawURLEncoding.DecodeString(v.r.PostForm.Get(ticketField))
	if err == nil && budget.JSONElements(text, budget.MaxDepth) <= 3*budget.MaxListLength {
		err = json.Unmarshal(text, &t)
	}
	if err != nil || t.ID == "" || t.Pinned == nil {
		return t, invalid("the confirmation is malformed: preview the change again")
	}
	v.r.Form.Del(ticketField)
	if t.Input == nil {
		return t, nil
	}
	v.r.Form = t.Input
	_, _, err = measureForm(v.r.Pattern, t.Input)
	return t, err
}

func (v *visit) ticketForm(encoded, button string) *form {
	return &form{To: v.r.URL.EscapedPath(), Post: true, Button: button, Fields: hidden(ticketField, encoded)}
}

// withTicket makes a form the confirmation of its own plan. This suits a form that shows all that it does.
func (v *visit) withTicket(f *form, depends dependencies) *form {
	f.Fields = append(f.Fields, hidden(ticketField, ticket{ID: v.Plans.Issue(v.principal), Depends: depends}.encode())...)
	return f
}
