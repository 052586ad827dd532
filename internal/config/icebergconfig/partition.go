package icebergconfig

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxTerms is low because the number of files grows with the product of the terms' values.
const maxTerms = 4

// Term is one element of iceberg.partition.by.
type Term struct {
	Function string // identity, bucket, truncate, year, month, day or hour
	Argument int    // the number of buckets, or the width to truncate to
	Column   string // a path with dots; empty for the record's timestamp
}

// String returns the term as it is configured.
func (t Term) String() string {
	switch {
	case t.Column == "":
		return t.Function
	case t.Argument == 0:
		return fmt.Sprintf("%s(%s)", t.Function, t.Column)
	}
	return fmt.Sprintf("%s(%d, %s)", t.Function, t.Argument, t.Column)
}

// IsTemporal reports whether the term is a unit of time.
func (t Term) IsTemporal() bool {
	return slices.Contains([]string{"year", "month", "day", "hour"}, t.Function)
}

// termPattern matches function, function(column) or function(number, column), and the comma after it.
var termPattern = regexp.MustCompile(`^\s*([a-z]+)\s*(?:\((?:\s*(\d+)\s*,)?\s*([^(),\s][^(),]*)\))?\s*(,|$)`)

var errSyntax = errors.New("expected none, or a list of: hour, day, month, year (of the record's timestamp), " +
	"hour(COLUMN) to year(COLUMN), identity(COLUMN), bucket(N, COLUMN), truncate(N, COLUMN)")

// ParsePartitionBy parses a value of iceberg.partition.by. "none" has no terms.
func ParsePartitionBy(text string) ([]Term, error) {
	if strings.TrimSpace(text) == "none" {
		return nil, nil
	}
	var terms []Term
	for {
		match := termPattern.FindStringSubmatch(text)
		if match == nil {
			return nil, errSyntax
		}
		term, err := newTerm(match[1], match[2], strings.TrimSpace(match[3]))
		if err != nil {
			return nil, err
		}
		for _, other := range terms {
			if other == term || other.Column == term.Column && other.IsTemporal() && term.IsTemporal() {
				return nil, fmt.Errorf("%s and %s are redundant", other, term)
			}
		}
		if len(terms) == maxTerms {
			return nil, fmt.Errorf("at most %d terms are allowed", maxTerms)
		}
		terms = append(terms, term)
		if match[4] == "" {
			return terms, nil
		}
		text = text[len(match[0]):]
	}
}

func newTerm(function, argument, column string) (Term, error) {
	term := Term{Function: function, Column: column}
	switch {
	case argument == "" && (term.IsTemporal() || function == "identity" && column != ""):
		return term, nil
	case argument == "" || function != "bucket" && function != "truncate":
		return Term{}, errSyntax
	}
	n, err := strconv.ParseInt(argument, 10, 32)
	if err != nil || n < 1 {
		return Term{}, fmt.Errorf("the number of %s must be from 1 to 2147483647", function)
	}
	term.Argument = int(n)
	return term, nil
}
