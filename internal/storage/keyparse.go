package storage

import (
	"encoding/binary"

	"kahuna/internal/op"
)

// cutNamed decodes the kind, space, slot and escaped name at the start of a key.
func cutNamed(key []byte, k Kind) (n op.Name, rest []byte, err error) {
	if len(key) < 4 || key[0] != byte(k) {
		return op.Name{}, nil, ErrBadKey
	}
	return cutName(key[1:])
}

// cutName decodes [space][slot][esc(key)] at the start of b.
func cutName(b []byte) (n op.Name, rest []byte, err error) {
	if len(b) < 3 {
		return op.Name{}, nil, ErrBadKey
	}
	name, rest, ok := cutEscaped(b[3:])
	if !ok {
		return op.Name{}, nil, ErrBadKey
	}
	return op.Name{Space: op.Space(b[0]), Key: name}, rest, nil
}

func withSub(n op.Name, sub []byte) op.Name {
	if len(sub) > 0 {
		n.Sub = sub
	}
	return n
}

// ParseCurrent decodes a KindCurrent key. As with all Parse functions, the name may alias the key.
func ParseCurrent(key []byte) (op.Name, error) {
	n, sub, err := cutNamed(key, KindCurrent)
	return withSub(n, sub), err
}

// ParseIntent decodes a KindIntent key.
func ParseIntent(key []byte) (op.Name, error) {
	n, sub, err := cutNamed(key, KindIntent)
	return withSub(n, sub), err
}

// ParseHistory returns the name and timestamp of a KindHistory key.
func ParseHistory(key []byte) (op.Name, op.Timestamp, error) {
	n, rest, err := cutNamed(key, KindHistory)
	if err != nil {
		return op.Name{}, 0, err
	}
	sub, rest, ok := cutEscaped(rest)
	if !ok || len(rest) != 8 {
		return op.Name{}, 0, ErrBadKey
	}
	return withSub(n, sub), op.Timestamp(^binary.BigEndian.Uint64(rest)), nil
}

// ParseRecord returns the primary key (without Sub) and transaction ID of a KindRecord key.
func ParseRecord(key []byte) (primary op.Name, txn op.TxnID, err error) {
	if len(key) < 3 || key[0] != byte(KindRecord) {
		return op.Name{}, 0, ErrBadKey
	}
	name, rest, ok := cutEscaped(key[3:])
	if !ok || len(rest) != 9 {
		return op.Name{}, 0, ErrBadKey
	}
	return op.Name{Space: op.Space(rest[0]), Key: name}, op.TxnID(binary.BigEndian.Uint64(rest[1:])), nil
}

// ParseExpiry returns the expiry and name of a KindExpiry key.
func ParseExpiry(key []byte) (expiry op.Timestamp, n op.Name, err error) {
	if len(key) < 9 || key[0] != byte(KindExpiry) {
		return 0, op.Name{}, ErrBadKey
	}
	n, sub, err := cutName(key[9:])
	if err != nil {
		return 0, op.Name{}, err
	}
	return op.Timestamp(binary.BigEndian.Uint64(key[1:])), withSub(n, sub), nil
}

// ParsePartition returns the partition ID, item byte and suffix of a KindPartition key.
func ParsePartition(key []byte) (partition uint32, what byte, rest []byte, err error) {
	if len(key) < 6 || key[0] != byte(KindPartition) {
		return 0, 0, nil, ErrBadKey
	}
	return binary.BigEndian.Uint32(key[1:]), key[5], key[6:], nil
}
