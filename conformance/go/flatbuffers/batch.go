package main

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
)

// The format of a batch is in docs/internals/log-format.md. These two functions know only batches without compression.

const headerBytes = 72

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// encodeBatch makes a batch of messages without keys and headers.
func encodeBatch(values ...string) []byte {
	batch := make([]byte, headerBytes)
	for n, value := range values {
		record := binary.AppendUvarint(nil, uint64(n)) // offset delta
		record = binary.AppendVarint(record, int64(n)) // time delta
		record = append(record, 0)                     // no key
		record = append(binary.AppendUvarint(record, uint64(len(value))), value...)
		record = append(record, 0) // no headers
		batch = append(binary.AppendUvarint(batch, uint64(len(record))), record...)
	}
	copy(batch, "LBB\x01")
	le.PutUint32(batch[32:], uint32(len(batch)))
	le.PutUint32(batch[52:], uint32(len(values)-1))
	le.PutUint64(batch[56:], math.MaxUint64) // no producer id
	le.PutUint32(batch[64:], uint32(len(values)))
	le.PutUint32(batch[44:], crc32.Checksum(batch[48:], castagnoli))
	return batch
}

// batchValues verifies a batch and returns the values of its messages.
func batchValues(batch []byte) (values []string, err error) {
	if len(batch) < headerBytes ||
		le.Uint32(batch[4:]) != crc32.Update(crc32.Checksum(batch[:4], castagnoli), castagnoli, batch[8:44]) ||
		le.Uint32(batch[44:]) != crc32.Checksum(batch[48:], castagnoli) {
		return nil, errors.New("the batch is damaged")
	}
	if batch[48]&7 != 0 {
		return nil, errors.New("the batch is compressed")
	}
	rest := batch[headerBytes:]
	varint := func() uint64 {
		number, size := binary.Uvarint(rest)
		rest = rest[size:]
		return number
	}
	for len(rest) > 0 {
		bodyBytes := varint()
		next := rest[bodyBytes:]
		varint() // offset delta
		varint() // time delta
		keyBytes := max(varint(), 1) - 1
		rest = rest[keyBytes:]
		valueBytes := varint()
		values, rest = append(values, string(rest[:valueBytes])), next
	}
	return values, nil
}
