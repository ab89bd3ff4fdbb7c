// This program takes the place of protoc, so that generating the stubs needs only Go.
//
// Usage: go run . PROTO_DIRECTORY OUTPUT_DIRECTORY
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/pluginpb"
)

const goPackage = "fencepost.invalid/fencepost/fencepostv1"

// Plugins need each file after those that it imports.
var sources = []string{"fencepost/v1/issuer.proto", "fencepost/v1/cluster.proto", "fencepost/v1/guard.proto"}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: go run . PROTO_DIRECTORY OUTPUT_DIRECTORY")
	}
	request, err := compile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, plugin := range []string{"protoc-gen-go", "protoc-gen-go-grpc"} {
		if err := generate(plugin, request, os.Args[2]); err != nil {
			log.Fatalf("%s: %v", plugin, err)
		}
	}
}

// compile returns the encoded request for the plugins.
func compile(directory string) ([]byte, error) {
	compiler := protocompile.Compiler{
		Resolver:       &protocompile.SourceResolver{ImportPaths: []string{directory}},
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(context.Background(), sources...)
	if err != nil {
		return nil, err
	}
	request := &pluginpb.CodeGeneratorRequest{FileToGenerate: sources}
	var mappings []string
	for _, file := range files {
		request.ProtoFile = append(request.ProtoFile, protodesc.ToFileDescriptorProto(file))
		mappings = append(mappings, fmt.Sprintf("M%s=%s", file.Path(), goPackage))
	}
	request.Parameter = new(strings.Join(mappings, ","))
	return proto.Marshal(request)
}

func generate(plugin string, request []byte, directory string) error {
	command := exec.Command("go", "tool", plugin)
	command.Stdin, command.Stderr = bytes.NewReader(request), os.Stderr
	output, err := command.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(output, &response); err != nil {
		return err
	}
	if response.Error != nil {
		return errors.New(response.GetError())
	}
	for _, file := range response.File {
		target := filepath.Join(directory, path.Base(file.GetName()))
		if err := os.WriteFile(target, []byte(file.GetContent()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
