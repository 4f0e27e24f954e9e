package router

import "context"

// CloseTimestamp serves rpc.CloseTimestamp, and returns the indexes of the response.
func (r *Router) CloseTimestamp(ctx context.Context, ids ...uint32) ([]uint64, error) {
	resp, err := server{r}.closeTimestamp(ctx, closeRequest{ids})
	return resp.indexes, err
}
