package backup

import (
	"bytes"
	"io"
)

// object is the content of an upload, in two parts. Joining them would allocate and copy a whole chunk, which starts a garbage
// collection and then delays it, and with it all requests.
type object struct{ head, body []byte }

// Size implements objstore.Content.
func (o object) Size() int64 { return int64(len(o.head) + len(o.body)) }

// ReadAt implements objstore.Content.
func (o object) ReadAt(p []byte, off int64) (n int, err error) {
	for _, part := range [][]byte{o.head, o.body} {
		skip := min(off, int64(len(part)))
		n += copy(p[n:], part[skip:])
		off -= skip
	}
	if n < len(p) {
		err = io.EOF
	}
	return n, err
}

func (o object) equal(data []byte) bool {
	body, ok := bytes.CutPrefix(data, o.head)
	return ok && bytes.Equal(body, o.body)
}
