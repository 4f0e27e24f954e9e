// Package deploy tests the ways to install and deploy Kahuna: the packages, the compose file, the
// Helm chart, and the procedures in docs/operations. It has only tests.
package deploy

//go:generate cp ../../deploy/monitoring/alerts.yml ../../deploy/helm/kahuna/files/alerts.yml
