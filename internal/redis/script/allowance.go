package script

import (
	"context"
	"errors"
)

// ErrAllowance is the error of a run that has used up the steps of WithAllowance. It does not wrap ErrLimit, because
// the script may run again without an allowance.
var ErrAllowance = errors.New("the script has used up its allowance of steps")

type allowanceKey struct{}

// WithAllowance returns a context whose runs may take about the given number of steps together. The runs must not be
// concurrent. Unlike a timeout, an allowance does not end a short script that has waited for the CPU.
func WithAllowance(ctx context.Context, steps int64) context.Context {
	return context.WithValue(ctx, allowanceKey{}, &steps)
}

// spendAllowance returns ErrAllowance if the steps exceed what is left of the context's allowance.
func spendAllowance(ctx context.Context, steps int64) error {
	left, ok := ctx.Value(allowanceKey{}).(*int64)
	if !ok {
		return nil
	}
	*left -= steps
	if *left < 0 {
		return ErrAllowance
	}
	return nil
}
