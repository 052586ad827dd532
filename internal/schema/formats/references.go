package formats

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Reference points to another schema. Name is an Avro type's full name, a Protobuf import path or a JSON Schema's $ref.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Resolver returns a referenced schema. Parse calls it once for each subject and version, and wraps its errors.
type Resolver func(Reference) (Source, error)

type version struct {
	subject string
	number  int32
}

// closure collects a schema's direct and indirect references.
type closure struct {
	typ     Type
	resolve Resolver
	limits  Limits

	texts    map[version]*string // nil while the version's own references are being added
	ordered  []string            // each text after those that it refers to
	byName   map[string]string   // a referrer's choice for a name overrides that of its references
	distinct map[string]bool     // the texts in ordered
	bytes    int
}

func (c *closure) add(references []Reference) error {
	if len(references) > c.limits.References {
		return limit.Errorf("more than %d references", c.limits.References)
	}
	for _, ref := range references {
		if err := c.load(ref); err != nil {
			return err
		}
	}
	for _, ref := range references {
		text := *c.texts[version{ref.Subject, ref.Version}]
		if c.byName[ref.Name] != text { // a text is parsed once for each of its names
			c.byName[ref.Name] = text
			c.bytes += len(text)
		}
	}
	if c.bytes > referencedFactor*c.limits.Bytes {
		return limit.Errorf("the references have more than %d bytes", referencedFactor*c.limits.Bytes)
	}
	return nil
}

func (c *closure) load(ref Reference) error {
	fail := func(err error) error {
		return fmt.Errorf("reference %.200q (subject %.200q, version %d): %w", ref.Name, ref.Subject, ref.Version, err)
	}
	key := version{ref.Subject, ref.Version}
	switch text, started := c.texts[key]; {
	case text != nil:
		return nil
	case started:
		return fail(errors.New("reference cycle"))
	case len(c.texts) == c.limits.References:
		return limit.Errorf("more than %d references", c.limits.References)
	case c.resolve == nil:
		return fail(errors.New("not found"))
	}
	c.texts[key] = nil
	src, err := c.resolve(ref)
	if err != nil {
		return fail(err)
	}
	if typ := cmp.Or(src.Type, Avro); typ != c.typ {
		return fail(fmt.Errorf("its type is %s, not %s", typ, c.typ))
	}
	if err := c.add(src.References); err != nil {
		return err
	}
	text := trimBOM(src.Text)
	c.texts[key] = &text
	if !c.distinct[text] { // bytes does not count a repetition under the same name
		c.distinct[text] = true
		c.ordered = append(c.ordered, text)
	}
	return nil
}
