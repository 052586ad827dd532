package rpc

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	defaultPage = 100
	maxPageSize = 1000
	maxNames    = 1000 // of resources in one request
)

// pageRequest is a request for a page of a list.
type pageRequest interface {
	proto.Message
	GetPageSize() int32
	GetPageToken() string
}

// column is a value by which rows can be sorted: a number, or else a text.
type column struct {
	Number int64  `json:"n,omitempty"`
	Text   string `json:"t,omitempty"`
}

// optionalNumber sorts an unknown value first.
func optionalNumber[N int | int64](n *N) column {
	if n == nil {
		return number(math.MinInt64)
	}
	return number(int64(*n))
}

// optionalLimit sorts a negative value, which means unlimited, last.
func optionalLimit(n *int64) column {
	if n != nil && *n < 0 {
		return number(math.MaxInt64)
	}
	return optionalNumber(n)
}

// ordersBy reports whether orderBy names one of the columns, in either direction.
func ordersBy(orderBy string, columns ...string) bool {
	return slices.Contains(columns, strings.TrimPrefix(orderBy, "-"))
}

func compareColumns(a, b column) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Text, b.Text))
}

// pageToken identifies the last row of a page, so adding or removing earlier rows does not shift the next page.
type pageToken struct {
	List uint64 `json:"l"` // hash of the request, without page size and token
	Last column `json:"c"`
	Name string `json:"i"`
}

// pageOf sorts rows, and returns the requested page and the token of the next one. name returns a row's unique key.
func pageOf[T any](req pageRequest, orderBy string, rows []T, name func(*T) string, columns map[string]func(*T) column) ([]T, string, error) {
	order, descending := strings.CutPrefix(orderBy, "-")
	by, ok := columns[order]
	switch {
	case order == "":
		by = func(r *T) column { return column{Text: name(r)} }
	case !ok:
		names := make([]string, 0, len(columns))
		for n := range columns {
			names = append(names, n)
		}
		slices.Sort(names)
		return nil, "", invalid("unknown orderBy %.40q (allowed: %s)", orderBy, strings.Join(names, ", "))
	}
	compare := func(a, b column, nameA, nameB string) int {
		c := compareColumns(a, b)
		if descending {
			c = -c
		}
		return cmp.Or(c, cmp.Compare(nameA, nameB))
	}
	size := int(req.GetPageSize())
	switch {
	case size < 0 || size > maxPageSize:
		return nil, "", invalid("pageSize %d is not between 1 and %d", size, maxPageSize)
	case size == 0:
		size = defaultPage
	}
	sorted := make([]*T, len(rows))
	for i := range rows {
		sorted[i] = &rows[i]
	}
	slices.SortFunc(sorted, func(a, b *T) int { return compare(by(a), by(b), name(a), name(b)) })
	list := queryHash(req)
	if text := req.GetPageToken(); text != "" {
		last, err := parseToken(text, list)
		if err != nil {
			return nil, "", err
		}
		sorted = slices.DeleteFunc(sorted, func(r *T) bool { return compare(by(r), last.Last, name(r), last.Name) <= 0 })
	}
	page := make([]T, min(size, len(sorted)))
	for i := range page {
		page[i] = *sorted[i]
	}
	if len(sorted) <= size {
		return page, "", nil
	}
	last := &page[size-1]
	token, err := json.Marshal(pageToken{list, by(last), name(last)})
	return page, base64.RawURLEncoding.EncodeToString(token), err
}

func parseToken(text string, list uint64) (t pageToken, err error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = json.Unmarshal(data, &t)
	}
	switch {
	case err != nil:
		return t, invalid("invalid pageToken %.40q", text)
	case t.List != list:
		return t, invalid("pageToken belongs to another query: use the same filter and order as for the first page")
	}
	return t, nil
}

// queryHash identifies a list by all fields of its request, except the page size and token.
func queryHash(req pageRequest) uint64 {
	bare := proto.Clone(req).ProtoReflect()
	for _, name := range []protoreflect.Name{"page_size", "page_token"} {
		bare.Clear(bare.Descriptor().Fields().ByName(name))
	}
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(bare.Interface())
	h := fnv.New64a()
	fmt.Fprintf(h, "%s %s", bare.Descriptor().FullName(), data)
	return h.Sum64() >> 11 // 53 bits, which a JSON number represents exactly
}

// containing returns a regular expression that matches names containing text, ignoring case.
func containing(text string) string {
	if text == "" {
		return ""
	}
	return "(?i:.*" + regexp.QuoteMeta(text) + ".*)"
}

// hasText is the equivalent of containing for lists that are filtered locally.
func hasText(name, text string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(text))
}

func text(s string) column  { return column{Text: s} }
func number(n int64) column { return column{Number: n} }

// checkNames rejects an empty list, too many names, and an empty name.
func checkNames(field string, names []string) error {
	if len(names) == 0 || len(names) > maxNames {
		return invalid("%s: specify between 1 and %d names", field, maxNames)
	}
	if slices.Contains(names, "") {
		return invalid("%s: a name is empty", field)
	}
	return nil
}
