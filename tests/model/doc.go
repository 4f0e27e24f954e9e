// Package model holds Promela models of protocols, and a test that verifies them with Spin.
//
// The test needs spin and gcc, and runs only with TEST_FULL=1.
package model
