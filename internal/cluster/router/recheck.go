package router

import "context"

type recheckKey struct{}

// WithRecheck returns a context whose writes of keys depend on a check that the caller has just made, such as that its
// client is still connected. A write that may have waited since then repeats the check before it is sent. If the
// check fails, the write changes nothing and ends with that error.
func WithRecheck(ctx context.Context, check func() error) context.Context {
	return context.WithValue(ctx, recheckKey{}, check)
}

// Recheck repeats the check of a context, if it has one.
func Recheck(ctx context.Context) error {
	if check, ok := ctx.Value(recheckKey{}).(func() error); ok {
		return check()
	}
	return nil
}
