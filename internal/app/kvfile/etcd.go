package kvfile

import "errors"

var errKeysOnly = errors.New(`no key of etcd's reply has a value; run etcdctl without --keys-only` + "\n" +
	`if all values are empty, say so with: jq '.kvs[].value //= ""'`)

// parseEtcdKeys reads the array "kvs" of etcd's reply.
func (p *parser) parseEtcdKeys() error {
	if err := p.expect('['); err != nil {
		return err
	}
	// etcd omits an empty value, as it omits all values for --keys-only.
	var hasKey, hasValue bool
	err := p.readElements(func(o *object) error {
		r := Record{Line: o.line, Type: String, Key: o.takeBase64("key")}
		o.key = r.Key
		hasKey = true
		if o.has("value") {
			r.Value = o.takeBase64("value")
			hasValue = true
		}
		leased := o.takeNumber("lease") != 0
		for _, name := range []string{"create_revision", "mod_revision", "version"} {
			o.take(name)
		}
		if err := o.finish(); err != nil {
			return err
		}
		if leased {
			p.file.Leased.Add(r.Key)
			return nil
		}
		return p.file.add(r)
	})
	if err != nil {
		return err
	}
	if hasKey && !hasValue {
		return errKeysOnly
	}
	return nil
}

// checkEtcdReply returns an error if the reply lacks some of the keys that etcd has found. The count may
// exceed the number of keys, because the user may have removed some with jq.
func checkEtcdReply(reply *object) error {
	reply.take("header")
	_, hasKeys := reply.take("kvs")
	if more, found := reply.take("more"); found && more.kind != 'f' {
		reply.failf(`etcd's reply has "more", so it lacks some keys; run etcdctl without --limit`)
	}
	if reply.takeNumber("count") != 0 && !hasKeys {
		reply.failf("etcd's reply has a count and no keys; export again with etcdctl get --prefix PREFIX -w json, and no filter")
	}
	return reply.finish()
}
