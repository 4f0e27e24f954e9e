package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"

	"kahuna/internal/op"
)

// generate returns a random operation of a kind. It fills the fields by reflection, so that a recording
// covers new kinds and fields. The values come from small sets, so that operations interact.
func (r *logRecorder) generate(k op.Kind) op.Op {
	o := r.zeroOp(k)
	r.subject = r.subjectOf(k)
	r.fillStruct(reflect.ValueOf(o).Elem())
	r.complete(o)
	return o
}

func (r *logRecorder) zeroOp(k op.Kind) op.Op {
	o, _, err := op.Decode(append([]byte{byte(k)}, make([]byte, 128)...))
	if err != nil {
		r.t.Fatalf("cannot decode an empty %s: %v", k.Info().Name, err)
	}
	return o
}

// opSubject is what the operation under construction refers to.
type opSubject struct {
	key      []byte
	dataType op.Type
	hold     op.Hold // usually a current one, if key is a lock
	txn      loadTxn
}

// typeByPrefix gives the type on which a kind operates, by the start of its name. No prefix starts another.
var typeByPrefix = map[string]op.Type{
	"Hash": op.TypeHash, "List": op.TypeList, "Sorted": op.TypeSortedSet, "Set": op.TypeSet,
	"Stream": op.TypeStream, "Group": op.TypeStream, "Consumer": op.TypeStream,
}

// typedKey returns the key that usually has a type in a database.
func typedKey(t op.Type, db op.DB) []byte { return db.Qualify(fmt.Appendf(nil, "k%d.%d", t, db)) }

func (r *logRecorder) subjectOf(k op.Kind) opSubject {
	s := opSubject{dataType: op.TypeString, hold: op.Hold{Owner: r.owner()}}
	for prefix, t := range typeByPrefix {
		if strings.HasPrefix(k.Info().Name, prefix) {
			s.dataType = t
		}
	}
	switch k {
	case op.KindSet, op.KindSetRange:
		s.dataType = op.TypeString
	case op.KindLength, op.KindSample, op.KindScanElements, op.KindStore, op.KindDump:
		s.dataType = oneOf(r, op.TypeSet, op.TypeSortedSet)
	}
	s.key = typedKey(s.dataType, op.DB(r.r.IntN(2)))
	if r.oneIn(12) {
		s.key = typedKey(op.Type(1+r.r.IntN(int(op.TypeStream))), 0)
	}
	if lock := r.read(&op.LockInfo{Name: s.key}).Lock; lock != nil && !r.oneIn(3) {
		s.hold = oneOf(r, lock.Holds...)
	}
	s.txn = oneOf(r, r.txns[max(0, len(r.txns)-4):]...)
	return s
}

func oneOf[T any](r *logRecorder, values ...T) T { return values[r.r.IntN(len(values))] }

func (r *logRecorder) oneIn(n int) bool { return r.r.IntN(n) == 0 }

// recent returns a timestamp of the last few entries.
func (r *logRecorder) recent() op.Timestamp { return r.clock.Add(-r.r.Int64N(4)) }

func (r *logRecorder) fillStruct(v reflect.Value) {
	for i := range v.NumField() {
		field := v.Type().Field(i)
		optional := field.Tag.Get("since") != "" || field.Name == "Lease" || field.Name == "Trim"
		if field.IsExported() && (!optional || r.oneIn(3)) {
			r.fill(v.Field(i), field.Name)
		}
	}
}

func (r *logRecorder) fill(v reflect.Value, name string) {
	if value := r.valueFor(v.Interface(), name); value != nil {
		v.Set(reflect.ValueOf(value).Convert(v.Type()))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		r.fillStruct(v)
	case reflect.Bool:
		v.SetBool(r.oneIn(3))
	case reflect.Pointer:
		if r.oneIn(2) {
			v.Set(reflect.New(v.Type().Elem()))
			r.fill(v.Elem(), name)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		r.fill(v.Index(0), name)
		r.fill(v.Index(1), name)
	default:
		v.Set(reflect.ValueOf(r.r.IntN(3)).Convert(v.Type()))
	}
}

// valueFor returns a value for a field with a name and the type of zero, or nil if any small value will do.
func (r *logRecorder) valueFor(zero any, name string) any {
	s := &r.subject
	switch name {
	case "MaxBytes":
		return oneOf(r, 2, 1<<20, 1<<20, 1<<20)
	case "TTLMilli", "IdemMilli", "Max":
		if _, ok := zero.(int64); ok {
			return oneOf(r, 2, 50)
		}
	case "Width":
		return 1 + r.r.IntN(16)
	case "Owner":
		return s.hold.Owner
	case "Token":
		return s.hold.Token
	case "Granted":
		return s.hold.Granted
	case "Txn":
		return s.txn.id
	case "Primary":
		return s.txn.home
	case "Binding", "Renewed":
		if _, optional := zero.(*op.Timestamp); !optional {
			return oneOf(r, 0, 0, r.recent())
		}
	case "Deadline", "ExpireAt":
		return r.recent().Add(4)
	case "Group", "User":
		return oneOf(r, "a", "a", "a", "b")
	case "Prefix", "Match", "Events", "Ops", "Watches", "Digests", "Steps", "Pipelined", "ReadIntents", "KeepRev":
		return zero
	}
	switch zero.(type) {
	case []byte:
		if name == "Key" || name == "Name" {
			return s.key
		}
		return oneOf(r, "0", "1", "2", "x")
	case op.Field:
		return op.Field{Name: []byte(oneOf(r, "0", "1", "x")), Value: bytes.Repeat([]byte("1"), oneOf(r, 1, 1, 600))}
	case op.Name:
		return op.Key(s.key)
	case op.Member:
		return op.Member{ID: r.lease(), Name: oneOf(r, op.Key(s.key), op.Holder(s.key, s.hold.Owner))}
	case op.LeaseID:
		return r.lease()
	case op.Timestamp:
		return r.recent()
	case op.Type:
		return s.dataType
	case op.Space:
		return op.SpaceKey
	case op.Cond:
		return oneOf(r, 0, r.r.IntN(int(op.IfTimestamp)+1))
	case op.Expiry:
		return r.expiry()
	case op.StreamID:
		return op.StreamID{Milli: uint64(oneOf(r, 1, r.recent().UnixMilli())), Seq: r.r.Uint64N(2)}
	case op.Position:
		if name == "To" {
			return loadEnd
		}
		return zero
	case []op.ReadVersion:
		seen := r.read(&op.Version{Name: op.Key(s.key)})
		return []op.ReadVersion{{Name: op.Key(s.key), TS: seen.TS, Live: seen.Found}}
	}
	return nil
}

// lease returns one of two lease IDs, which advance with the log.
func (r *logRecorder) lease() op.LeaseID { return op.LeaseID(1 + len(r.log)/40 + r.r.IntN(2)) }

// complete sets the fields that depend on each other or on the state.
func (r *logRecorder) complete(o op.Op) {
	switch o := o.(type) {
	case *op.Multi:
		for range 3 {
			o.Ops = append(o.Ops, r.command())
		}
	case *op.Prepare:
		r.complete(&o.Multi)
		o.Txn, o.Primary = r.begin(o.Target())
		if o.Part != nil {
			o.Part = &op.Part{Anchors: []op.Name{o.Primary}, Deadline: o.Part.Deadline}
		}
	case *op.CommitMulti:
		r.complete(&o.Multi)
		o.Txn, o.Primary = r.begin(o.Target())
		o.EarliestExpiry = oneOf(r, 0, 0, o.EarliestExpiry)
	case *op.Prewrite:
		o.Writes = o.Writes[:1]
		o.Txn, o.Primary = r.begin(o.Writes[0].Name)
	case *op.PrewriteSince:
		r.complete(&o.Prewrite)
	case *op.Effects:
		o.Steps = oneOf(r, nil, []uint32{1, 1})
		o.Request.Seq = uint64(len(r.log))
	case *op.CancelRequest:
		o.Request.Seq = uint64(len(r.log))
	case *op.Reject:
		o.Status = op.Again
	case *op.DeleteExpired:
		o.TS = r.read(&op.Version{Name: o.Name}).TS
	case *op.SeqNext:
		o.Count++
	}
}

// command returns an operation on one key, lock, sequence or lease.
func (r *logRecorder) command() op.Op {
	for {
		k := oneOf(r, r.kinds...)
		if o := r.zeroOp(k); op.MultiOf(o) == nil && o.Target().Space != 0 {
			return r.generate(k)
		}
	}
}

// begin returns the ID and the primary key of a new transaction, to which later operations may refer.
func (r *logRecorder) begin(primary op.Name) (op.TxnID, op.Name) {
	id := r.recent() - op.Timestamp(len(r.txns))
	r.txns = append(r.txns, loadTxn{id: id, home: primary})
	return id, primary
}
