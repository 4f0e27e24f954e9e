package op

// A released operation can gain optional fields. While they all have their zero values, its encoding
// is unchanged. Otherwise the encoding begins with kindExtended, and ends with a tag and a value for
// each field that is set, and then endOfOptions.
const (
	kindExtended      = 255
	endOfOptions byte = 0
)

// extensible is an operation with optional fields. They have the struct tag `op:"optional"`, and
// options visits them in ascending order of their tags in the encoding:
//
//	if w.option(1, V3, o.Limit != 0) {
//		w.uint(&o.Limit)
//	}
type extensible interface{ options(w *wire) }

// option reports whether the caller must visit an optional field. since is the cluster version that
// introduced the field, and set reports that it does not have its zero value.
func (w *wire) option(tag byte, since ClusterVersion, set bool) bool {
	switch {
	case w.probing:
		if set {
			w.needs = max(w.needs, since)
		}
		return false
	case w.dec:
		rest := w.d.Rest()
		set = len(rest) > 0 && rest[0] == tag
	}
	if set {
		w.byte(&tag)
	}
	return set
}

// flag visits an optional boolean, which its tag alone encodes.
func (w *wire) flag(tag byte, since ClusterVersion, set *bool) {
	if w.option(tag, since, *set) && w.dec {
		*set = true
	}
}

// optionsVersion returns the cluster version that the optional fields of o require, or V1 if none is
// set.
func optionsVersion(o Op) ClusterVersion {
	x, ok := o.(extensible)
	if !ok {
		return V1
	}
	w := wires.Get().(*wire)
	defer w.release()
	w.probing = true
	x.options(w)
	return w.needs
}

// options visits the optional fields of o. Decoding fails at an unknown tag.
func (w *wire) options(o Op) {
	x, ok := o.(extensible)
	if ok {
		x.options(w)
	}
	end := endOfOptions
	w.byte(&end)
	if w.dec && (end != endOfOptions || optionsVersion(o) == V1) {
		w.d.Fail()
	}
}
