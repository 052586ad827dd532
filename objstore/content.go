package objstore

import (
	"hash"
	"io"
	"sort"
)

// Content is what a Put sends. It is read several times, for the checksum and for retries, so its bytes must not change until Put returns.
// bytes.Reader, strings.Reader and io.SectionReader (a part of a file) are such.
//
// If it has a method ForChecksum() Content, the checksum is computed from the result. A rate limiter can so tell that pass from the upload.
type Content interface {
	io.ReaderAt
	Size() int64
}

// checksum hashes the content. The sum goes in a request header, so this is a separate pass before the upload.
func checksum(h hash.Hash, content Content) ([]byte, error) {
	content = forChecksum(content)
	if _, err := io.CopyN(h, io.NewSectionReader(content, 0, content.Size()), content.Size()); err != nil {
		return nil, permanent(err)
	}
	return h.Sum(nil), nil
}

func forChecksum(content Content) Content {
	if c, ok := content.(interface{ ForChecksum() Content }); ok {
		return c.ForChecksum()
	}
	return content
}

// Join returns the parts as one, without copying them: an object's header, spans of log files, and its footer.
func Join(parts ...Content) Content {
	j := &joined{parts: parts, ends: make([]int64, len(parts))}
	for i, p := range parts {
		j.size += p.Size()
		j.ends[i] = j.size
	}
	return j
}

type joined struct {
	parts []Content
	ends  []int64 // where each part ends in the whole
	size  int64
}

func (j *joined) Size() int64 { return j.size }

func (j *joined) ReadAt(p []byte, off int64) (int, error) {
	read := 0
	for i := sort.Search(len(j.ends), func(i int) bool { return j.ends[i] > off }); i < len(j.parts) && read < len(p); i++ {
		part := j.parts[i]
		from := off + int64(read) - (j.ends[i] - part.Size())
		want := int(min(int64(len(p)-read), part.Size()-from))
		n, err := part.ReadAt(p[read:read+want], from)
		read += n
		if n < want {
			if err == nil || err == io.EOF {
				err = io.ErrUnexpectedEOF // a file that has become shorter
			}
			return read, err
		}
	}
	if read < len(p) {
		return read, io.EOF
	}
	return read, nil
}
