package translate

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// DeadLetter is a row of a dead-letter table.
type DeadLetter struct {
	Partition int32
	Record    kafkaproto.Record // its Timestamp is -1 if the table could not store it
	Reason    string
}

// ReadDeadLetters visits the rows of a file of dead letters. A DeadLetter is valid during the call.
func ReadDeadLetters(content objstore.Content, visit func(*DeadLetter) error) error {
	c, err := findColumns(DeadLetterSchema(), DeadLetterSchema())
	if err != nil {
		return err
	}
	const partition, offset, timestamp, key, value, reason, headerKeys, headerValues = 0, 1, 2, 3, 4, 5, 6, 7
	ids := []int{
		partition: c.partition.ID, offset: c.offset.ID, timestamp: c.timestamp.ID, key: c.key.ID, value: c.value.ID, reason: c.reason.ID,
		headerKeys: c.headerKey.ID, headerValues: c.headerValue.ID,
	}
	var letter DeadLetter
	return datafile.ReadRows(content, ids, func(row [][][]byte) error {
		if len(row[partition][0]) != 4 || len(row[offset][0]) != 8 || len(row[headerKeys]) != len(row[headerValues]) {
			return errors.New("the file does not have the columns of a dead-letter table")
		}
		letter.Partition = int32(binary.LittleEndian.Uint32(row[partition][0]))
		letter.Reason = string(row[reason][0])
		r := &letter.Record
		*r = kafkaproto.Record{
			Offset: kafkaproto.Offset(binary.LittleEndian.Uint64(row[offset][0])), Timestamp: -1, Key: row[key][0], Value: row[value][0], Headers: r.Headers[:0],
		}
		if micros := row[timestamp][0]; len(micros) == 8 {
			r.Timestamp = kafkaproto.Timestamp(int64(binary.LittleEndian.Uint64(micros)) / 1000)
		}
		for i, name := range row[headerKeys] {
			if name != nil {
				r.Headers = append(r.Headers, kafkaproto.Header{Key: string(name), Value: row[headerValues][i]})
			}
		}
		return visit(&letter)
	})
}
