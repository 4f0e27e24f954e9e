package transport

import "fmt"

// Response statuses. After statusBusy the request was not handled.
const (
	statusOK    byte = iota
	statusError      // the handler returned an error
	statusBusy       // a limit was reached
)

const errorTextMax = 4 << 10 // longer error texts are truncated

// readResponse decodes a response, which must not be empty.
func readResponse(payload []byte) answer {
	status, body := payload[0], payload[statusBytes:]
	switch status {
	case statusOK:
		return answer{body: body}
	case statusError:
		return answer{err: RemoteError{Text: string(body)}}
	case statusBusy:
		return answer{err: ErrBusy}
	default:
		return answer{err: fmt.Errorf("unknown response status %d", status)}
	}
}

// toResponse converts a handler's result into a status and a body.
func toResponse(response []byte, err error, frameBytesMax int) (status byte, body []byte) {
	if err == nil && len(response) > frameBytesMax-overheadBytes-statusBytes {
		err = fmt.Errorf("a response of %d bytes exceeds the frame size limit", len(response))
	}
	if err == nil {
		return statusOK, response
	}
	text := err.Error()
	limit := min(errorTextMax, frameBytesMax-overheadBytes-statusBytes)
	return statusError, []byte(text[:min(len(text), limit)])
}
