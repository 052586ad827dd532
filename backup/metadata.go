package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

const metadataMagic = "SBUSMET1"

// metadataInterval is how long the same metadata is not put again. Older objects are deleted, so the newest must not be too old.
const metadataInterval = time.Hour

// putMetadata puts the metadata if it has changed.
func (w *Writer) putMetadata(ctx context.Context, image *controller.Image, at kafkaproto.Timestamp) error {
	recent := w.steps.between(w.metadataAt, at) < millis(metadataInterval)
	if recent && image.LastIndex() == w.metadata {
		return nil
	}
	digest, err := controller.ContentDigest(image.Events())
	if err != nil {
		return err
	}
	if recent && digest == w.digest {
		w.metadata = image.LastIndex()
		return nil
	}
	w.digest = "" // a failed put may still be applied
	data, err := encodeMetadata(image, w.o.Key)
	if err != nil {
		return err
	}
	if err := w.put(ctx, w.root+metadataFolder+timeName(at), object{body: data}); errors.Is(err, errNameTaken) {
		w.metadataAt = at // the previous controller has written this round's
		return nil
	} else if err != nil {
		return err
	}
	w.metadata, w.metadataAt = image.LastIndex(), at
	w.digest = digest
	return nil
}

// encodeMetadata returns magic, whether it is sealed, and the image's snapshot with its sum. Secrets of users stay out unless it is sealed.
func encodeMetadata(image *controller.Image, k *Key) ([]byte, error) {
	var snapshot bytes.Buffer
	if err := controller.WriteBackup(&snapshot, image, k != nil); err != nil {
		return nil, err
	}
	body := binary.BigEndian.AppendUint32(snapshot.Bytes(), crc32.Checksum(snapshot.Bytes(), castagnoli))
	return append(append([]byte(metadataMagic), k.mark()), k.seal(body)...), nil
}

func decodeMetadata(data []byte, k *Key) (*controller.Image, error) {
	n := len(metadataMagic)
	if len(data) < n+1 || string(data[:n-1]) != metadataMagic[:n-1] {
		return nil, fmt.Errorf("%w: not a backup metadata object", ErrDamaged)
	}
	if data[n-1] != metadataMagic[n-1] {
		return nil, fmt.Errorf("%w: metadata format version %q", ErrNewer, data[n-1])
	}
	body, err := k.open(data[n], data[n+1:])
	if err != nil {
		return nil, err
	}
	end := len(body) - 4
	if end < 0 || crc32.Checksum(body[:end], castagnoli) != binary.BigEndian.Uint32(body[end:]) {
		return nil, fmt.Errorf("%w: metadata checksum mismatch", ErrDamaged)
	}
	return controller.ReadSnapshot(bytes.NewReader(body[:end]))
}
