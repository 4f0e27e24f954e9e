// Package console tests the web console against real servers: over HTTP, and in Chromium.
package console
