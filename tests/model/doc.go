// Package model holds Promela models of protocols, and a test that verifies them with Spin.
//
// The test needs spin and gcc. Without them it is skipped, or fails with REQUIRE_RIG=1.
package model
