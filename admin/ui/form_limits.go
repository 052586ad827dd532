package ui

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/streambus/streambus/admin/internal/budget"
)

// formEchoes is how many times its size a form is charged, because a page may repeat it with HTML escapes.
const formEchoes = 3

// parseForm reads the query and the form, and charges the form to the request.
func parseForm(r *http.Request) error {
	request := budget.Of(r.Context())
	err := r.ParseForm()
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return cmp.Or(request.Failure(), invalid("the form is larger than %d MiB, in which most characters other than letters and digits count three times: "+
			"go back to shorten it, or use the command line", tooLarge.Limit>>20))
	}
	if err != nil {
		return cmp.Or(request.Failure(), invalid("invalid form data: %w", err))
	}
	if err := unescapeFields(r.Form, r.PostForm); err != nil {
		return err
	}
	size, count, err := measureForm(r.Pattern, r.PostForm)
	if err != nil || count == 0 {
		return err
	}
	return request.Decode(formEchoes*size, formEchoes*count)
}

// measureForm applies the API's limits on fields. Only a ticket, a schema, a replay's ranges and a record's key and value may be longer.
func measureForm(route string, fields url.Values) (size, count int, err error) {
	textBytes := 0
	for name, values := range fields {
		for _, value := range values {
			count++
			size += len(name) + len(value)
			part := strings.TrimSuffix(name, storedSuffix)
			if (route == "POST /topics/{topic}" && (part == "key" || part == "value")) || (name == ticketField && len(value) <= maxTicketBytes) {
				continue
			}
			limit := budget.MaxStringBytes
			switch {
			case route == "POST /schemas" && name == "schema":
				limit = maxEditedSchema
			case route == "POST /topics/{topic}/replay" && name == "at":
				limit = budget.MaxTextBytes
			}
			if len(value) > limit {
				return 0, 0, invalid("%.40q is longer than %d bytes", name, limit)
			}
			textBytes += len(name) + len(value)
		}
	}
	if textBytes > budget.MaxTextBytes || count > budget.MaxListLength {
		return 0, 0, invalid("the form has more than %d fields or %d bytes", budget.MaxListLength, budget.MaxTextBytes)
	}
	return size, count, nil
}
