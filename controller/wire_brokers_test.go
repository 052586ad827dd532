package controller

import (
	"bytes"
	"sync"
	"testing"
)

// A command may be encoded while its sender reads it. The race detector reports an encoder that writes to it.
func TestEncodingDoesNotWriteToFeatureUpdates(t *testing.T) {
	t.Parallel()
	command := UpdateFeatures{Updates: []FeatureUpdate{{Name: "f", Level: 1, Type: 2}}}
	var coders [2]coder
	var encoding sync.WaitGroup
	for i := range coders {
		encoding.Go(func() { codeUpdateFeatures(&coders[i], &command) })
	}
	encoding.Wait()
	var decoded UpdateFeatures
	codeUpdateFeatures(&coder{buf: coders[0].buf, reading: true}, &decoded)
	if !bytes.Equal(coders[0].buf, coders[1].buf) || len(decoded.Updates) != 1 || decoded.Updates[0] != command.Updates[0] {
		t.Errorf("decoded %+v", decoded)
	}
}
