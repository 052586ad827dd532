package ui

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/streambus/streambus/internal/text/topicname"
)

// page is the data that page.html renders.
type page struct {
	Title   string
	Path    string // of the request
	User    string // empty if no authentication was required
	Bare    bool   // without the menu
	Menu    []entry
	Errors  []string
	Done    string // names the change that has led to this page
	Outage  *line  // names the brokers that are not serving
	Parent  link   // the breadcrumb
	Action  link   // the primary action
	Delete  link   // leads to the forms that delete data
	Summary []stat // above the tabs
	Tabs    []link
	Parts   []*part
	// Command and Curl are the shell equivalents of the page.
	Command, Curl string
	// ReplayID is set on the pages of a replay. A new preview of its remaining records has the same one.
	ReplayID string
}

type link struct{ Text, To string }

// part is a section of a page: a heading, lines of text, fields, a table. If it has a form, fields and table are in it.
type part struct {
	Heading  string
	Folded   bool     // collapsed to its heading
	Fresh    bool     // a script replaces it every few seconds
	Choices  []choice // beside the heading
	Banner   *banner
	Findings []finding
	Stats    []stat
	Notice   *notice
	Lines    []line
	Code     string
	Diff     []diffLine
	Search   *searchStatus
	Record   *recordDetail
	Charts   []*chart
	Form     *form
	Table    *table
	Help     *help
	Replayed string // the ID of a replay that has no records left
}

// choice is one of several links that select a view.
type choice struct {
	link
	Current bool
}

// stat is a labeled value in a summary.
type stat struct {
	Label string
	Value cell
}

// notice is an empty state: it explains why a page has no content, and what to do.
type notice struct {
	Title string
	Text  prose
	Code  string
	Link  link
}

// help is collapsed text.
type help struct {
	Title string
	Lines []prose
}

// prose is text in which backticks enclose code.
type prose string

type proseSpan struct {
	Text string
	Code bool
}

// Spans splits the text at its backticks.
func (p prose) Spans() (spans []proseSpan) {
	for i, s := range strings.Split(string(p), "`") {
		spans = append(spans, proseSpan{s, i%2 == 1})
	}
	return spans
}

// meter is a usage bar.
type meter struct {
	Tone    tone
	Percent int
}

// line is a sentence whose spans may be links.
type line struct {
	Class  string // good, bad or empty
	Pieces []link
}

type form struct {
	To     string
	Post   bool
	Fields []field
	Button string
	Danger bool // the action is destructive
	Below  bool // fields and button are below the table
	// Confirms is set if the form applies a preview. If that was a POST, to which a browser cannot go back, Back replaces it in the history.
	Confirms bool
	Back     string
	// Fragment has fields that a script keeps in the fragment of the page's address. A form with ReadsFragment submits those.
	Fragment      string
	ReadsFragment bool
}

// field is an input. Its kind is text if it has none.
type field struct {
	Name, Label, Value string
	Kind               string            // text, search, number, password, datetime-local, area, choice, choices (several), check, hidden
	Class              string            // grow, short, format, tall or json (an area), or empty
	Live               bool              // a script shows results while the user types
	Choices            []string          // the options, or the suggestions for a text
	Labels             map[string]string // of the options that do not show their values
	Values             []string          // the selected options of the kind choices
	Calendar           bool              // a script adds a date picker to the text
	Hint               string
	Checked, Required  bool
	Complete           string    // the autocomplete attribute
	Examples           []example // shown below the input
}

// Selected reports whether an option is selected.
func (f field) Selected(option string) bool {
	return option == f.Value || slices.Contains(f.Values, option)
}

// LabelOf returns the text of an option, or "" if a browser can take the value from the text.
func (f field) LabelOf(option string) string {
	if quoted := exactName(option); quoted != option {
		return quoted
	}
	return f.Labels[option]
}

// namedForm returns a form that changes the resource with a name.
func namedForm(path, name, button string, fields ...field) *form {
	return &form{To: path, Post: true, Button: button, Fields: append(hidden("name", name), fields...)}
}

type table struct {
	Class string
	Head  []cell
	Rows  [][]cell
	Empty string // shown if there are no rows
	Keep  bool   // show the headings even without rows
	Next  string // the next page
	First string // the first page, if this is another one
}

// cell is a text that may be a link, or opens to show more.
type cell struct {
	Text, To string
	Opens    bool   // a script shows the page that To names below the row
	Time     bool   // Text is in timeFormat, and a script may show it in the browser's zone
	Class    string // number, code, good, bad, or empty
	Span     int    // columns, if it has several
	Check    string // the name of a checkbox, whose value is Text
	Detail   string // shown when the cell is opened
	Badge    tone   // shows the text as a badge
	Note     string // secondary text
	Label    string // the column's heading, for a phone; see table.LabeledRows
	Sort     string // of a heading: ascending or descending
	Plot     *plot
	Meter    *meter
}

// longWord is the minimum length in bytes of a word that may wrap. If shorter words could too, one long name would squeeze all other
// columns.
const longWord = 28

// Classes returns the cell's CSS classes.
func (c cell) Classes() string {
	if c.Class == "" && c.Check == "" && slices.ContainsFunc(strings.Fields(c.Text), func(word string) bool { return len(word) >= longWord }) {
		return "long"
	}
	return c.Class
}

// Segments splits a long name after its dots and underscores, where a line may break.
func (c cell) Segments() (segments []string) {
	if len(c.Text) < longWord || !topicname.IsLegal(c.Text) {
		return []string{c.Text}
	}
	for segment := range strings.SplitAfterSeq(c.Text, ".") {
		segments = append(segments, strings.SplitAfter(segment, "_")...)
	}
	return segments
}

// add appends a part to the page and returns it.
func (p *page) add(heading string) *part {
	added := &part{Heading: heading}
	p.Parts = append(p.Parts, added)
	return added
}

// include appends the parts that are not nil.
func (p *page) include(parts ...*part) {
	p.Parts = append(p.Parts, slices.DeleteFunc(parts, func(one *part) bool { return one == nil })...)
}

// refreshAll makes the parts added so far refresh automatically.
func (p *page) refreshAll() {
	for _, one := range p.Parts {
		one.Fresh = true
	}
}

// addRow appends a row. Missing cells are shown as unknown.
func (t *table) addRow(cells ...cell) {
	for _, h := range t.Head[len(cells):] {
		cells = append(cells, cell{Text: "–", Class: h.Class})
	}
	t.Rows = append(t.Rows, cells)
}

// maxPhoneColumns is the number of columns with names that fit on a phone.
const maxPhoneColumns = 2

// LabeledRows returns the rows. In a wide table, each cell gets its heading, with which a phone shows the row as a card. Tables that the
// style sheet lays out by their class need none.
func (t *table) LabeledRows() [][]cell {
	if len(t.Head) > maxPhoneColumns && !slices.Contains([]string{"topics", "groups", "records", "audit"}, t.Class) {
		for _, row := range t.Rows {
			for i := range min(len(row), len(t.Head)) {
				row[i].Label = t.Head[i].Text
			}
		}
	}
	return t.Rows
}

// sortable turns headings into links that sort the table. orders maps a heading to the orderBy of its first click; a second click reverses it.
func (v *visit) sortable(t *table, defaultOrder string, orders map[string]string) {
	current, descending := strings.CutPrefix(cmp.Or(v.get("order"), defaultOrder), "-")
	query := v.r.URL.Query()
	query.Del("page")
	for i := range t.Head {
		h := &t.Head[i]
		order, ok := orders[h.Text]
		switch {
		case !ok:
			continue
		case strings.TrimPrefix(order, "-") != current:
		case descending:
			h.Sort, order = "descending", current
		default:
			h.Sort, order = "ascending", "-"+current
		}
		query.Set("order", order)
		h.To = v.r.URL.EscapedPath() + "?" + query.Encode()
	}
}

func (p *part) addLine(class string, spans ...link) { p.Lines = append(p.Lines, line{class, spans}) }

// head returns a row of headings. A trailing # marks a numeric column.
func head(names ...string) (cells []cell) {
	for _, name := range names {
		c := cell{Text: name}
		if text, ok := strings.CutSuffix(name, "#"); ok {
			c = cell{Text: text, Class: "number"}
		}
		cells = append(cells, c)
	}
	return cells
}

func text(s string) cell { return cell{Text: s} }

func orDash(s string) cell { return cell{Text: cmp.Or(s, "–"), Class: "whole"} }

func numeric(s string) cell { return cell{Text: s, Class: "number"} }

func number[N int | int32 | int64](n N) cell {
	return cell{Text: grouped(int64(n)), Class: "number"}
}

// optional is a number that may be unknown.
func optional(n *int64) cell {
	if n == nil {
		return cell{Text: "–", Class: "number"}
	}
	return number(*n)
}

// node shows a node ID, or "none" if it is negative.
func node(id int32) cell {
	if id < 0 {
		return cell{Text: "none", Class: "number bad"}
	}
	return cell{Text: strconv.Itoa(int(id)), Class: "number"}
}

func ids(list []int32) string {
	texts := make([]string, len(list))
	for i, id := range list {
		texts[i] = strconv.Itoa(int(id))
	}
	return strings.Join(texts, ", ")
}

// plural formats a count with its noun.
func plural(n int, word string) string {
	if n == 1 {
		return "1 " + word
	}
	return grouped(int64(n)) + " " + word + "s"
}

// buildURL appends query parameters to a path. It omits empty values.
func buildURL(path string, pairs ...string) string {
	query := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			query.Add(pairs[i], pairs[i+1])
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

func topicPage(topic, tab string) string { return "/topics/" + url.PathEscape(topic) + tab }

// urlWith returns the URL of this page with one query parameter replaced.
func (v *visit) urlWith(name, value string) string {
	query := v.r.URL.Query()
	query.Set(name, value)
	if value == "" {
		query.Del(name)
	}
	if len(query) == 0 {
		return v.r.URL.EscapedPath()
	}
	return v.r.URL.EscapedPath() + "?" + query.Encode()
}

// paginate sets the links to other pages of a list.
func (v *visit) paginate(t *table, next string) {
	if next != "" {
		t.Next = v.urlWith("page", next)
	}
	if v.r.URL.Query().Get("page") != "" {
		t.First = v.urlWith("page", "")
	}
}

// get returns a field of the query or the form, without the spaces around it.
func (v *visit) get(name string) string { return strings.TrimSpace(v.r.Form.Get(name)) }

// exact returns a field that names an existing resource, whose spaces are part of the name.
func (v *visit) exact(name string) string { return v.r.Form.Get(name) }

// exactName quotes a name whose spaces or control characters would be invisible.
func exactName(name string) string {
	if name != strings.Join(strings.Fields(name), " ") || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

// currentPage paginates a list that the API returns whole.
func currentPage[T any](v *visit, t *table, list []T) []T {
	from, _ := strconv.Atoi(v.r.URL.Query().Get("page"))
	from = min(max(from, 0), len(list))
	to := min(from+pageSize, len(list))
	next := ""
	if to < len(list) {
		next = strconv.Itoa(to)
	}
	v.paginate(t, next)
	return list[from:to]
}
