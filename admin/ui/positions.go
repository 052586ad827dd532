package ui

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/text/timetext"
)

var commonAges = []string{"15m", "1h", "6h", "24h", "7d"}

// positionInputs are the fields for the kinds of positions that need a value. The style sheet shows the one whose kind is selected.
var positionInputs = map[string]field{
	"time":   {Label: "Time (UTC)", Kind: "datetime-local"},
	"age":    {Label: "Age", Hint: "e.g. 24h", Choices: commonAges},
	"offset": {Label: "Offset", Kind: "number"},
	"shift":  {Label: "Offsets to skip (negative: to rewind)", Kind: "number"},
}

var positionLabels = map[string]string{
	"earliest": "Earliest offset", "latest": "Latest offset", "end": "The end (all records)",
	"time": "A date and time", "age": "An age", "offset": "An offset", "shift": "A shift from the current offset",
}

// positionFields returns a choice between kinds of positions in a partition, and the fields for their values.
func (v *visit) positionFields(name, label string, kinds ...string) []field {
	fields := []field{{Name: name, Label: label, Kind: "choice", Class: "position", Value: v.get(name), Choices: kinds, Labels: positionLabels}}
	for _, kind := range kinds {
		if f, ok := positionInputs[kind]; ok {
			f.Name = kind
			f.Class = "for-" + kind
			f.Value = v.get(kind)
			fields = append(fields, f)
		}
	}
	return fields
}

// position reads positionFields in the syntax of the API: one of keywords, an offset, a signed shift, or an absolute time, which it also
// returns as at. A script may put that syntax, or an age, into the first field.
func (v *visit) position(name string, keywords ...string) (text string, at time.Time, err error) {
	kind := v.get(name)
	text = kind
	if _, ok := positionInputs[kind]; ok {
		name = kind
		text = v.get(kind)
	}
	n, notNumber := strconv.ParseInt(text, 10, 64)
	switch {
	case text == "":
		return "", at, invalid("%s: enter a value", name)
	case kind == "shift" && notNumber == nil:
		return fmt.Sprintf("%+d", n), at, nil
	case kind == "offset" && notNumber == nil && n >= 0:
		return strconv.FormatInt(n, 10), at, nil
	case kind == "shift" || kind == "offset":
		return "", at, invalid("%.40q is not a valid %s", text, kind)
	case kind == "time": // a number is epoch milliseconds
	case name == kind && notNumber == nil:
		return "", at, invalid("%s: %s has no unit, as in 15m or 7d", name, text)
	case notNumber == nil || slices.Contains(keywords, kind):
		return text, at, nil
	}
	at, err = timetext.Parse(text, time.Now())
	if err != nil {
		return "", at, invalid("%s: %v", name, err)
	}
	return timetext.Format(at), at, nil
}

// describeTime shows a resolved time with its zone and its distance from now, which exposes a wrong zone or unit.
func describeTime(t time.Time) string {
	text := t.UTC().Format("2006-01-02 15:04:05.999 UTC")
	age := time.Since(t).Round(time.Second).Seconds()
	if age < 0 {
		return text + " (" + formatSeconds(-age) + " in the future)"
	}
	return text + " (" + formatSeconds(age) + " ago)"
}
