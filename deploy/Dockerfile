# In the root of the repository: docker build -f deploy/Dockerfile -t fencepost .
# docs/containers.md describes the image.

FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release --bin fencepost
# A clone from Windows has no executable bits.
RUN bash deploy/image-root target/release/fencepost /image && mkdir /data

# tools/releasing/parts/image.json has the same settings, for the image of a release.
FROM scratch
COPY --from=build /image /
# A new volume gets the owner of this directory.
COPY --from=build --chown=10001:10001 /data /data
ENV PATH=/usr/local/bin
USER 10001:10001
WORKDIR /data
EXPOSE 7100 7200 7300
# A node that replaces a lost one is not ready for more than 30 s.
HEALTHCHECK --interval=5s --timeout=10s --start-period=2m CMD ["fencepost", "ready"]
ENTRYPOINT ["fencepost"]
CMD ["serve"]
