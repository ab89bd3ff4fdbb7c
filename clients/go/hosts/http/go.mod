module fencepost.invalid/hosts/http

go 1.26.0

require (
	fencepost.invalid/fencepost v0.1.2
	github.com/aws/aws-lambda-go v1.55.1
	github.com/awslabs/aws-lambda-go-api-proxy v0.16.2
	github.com/go-chi/chi/v5 v5.5.0
)

replace fencepost.invalid/fencepost => ../..
