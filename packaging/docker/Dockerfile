# docker build -f packaging/docker/Dockerfile -t keychaindb:0.8.0 .
FROM node:26-bookworm-slim AS build
WORKDIR /source
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY . .
RUN npm run release -- --unpacked --out /opt/keychaindb \
  && mkdir /opt/lib && cp -L /usr/lib/*/libatomic.so.1 /opt/lib/

FROM debian:bookworm-slim
ENV NODE_ENV=production PATH=/opt/keychaindb/bin:$PATH
COPY --from=build /opt/keychaindb /opt/keychaindb
# Node needs libatomic, which this image lacks.
COPY --from=build /opt/lib /usr/lib
# Commands and images that build on a released image know the user as `node`.
RUN mkdir -p /opt/keychaindb/bin /var/lib/keychaindb \
  && ln -s ../keychaindb ../runtime/node /opt/keychaindb/bin/ \
  && echo 'node:x:1000:1000::/var/lib/keychaindb:/usr/sbin/nologin' >> /etc/passwd \
  && echo 'node:x:1000:' >> /etc/group \
  && chown 1000:1000 /var/lib/keychaindb
# By number: Kubernetes can then see that it is not root.
USER 1000:1000
WORKDIR /var/lib/keychaindb
VOLUME /var/lib/keychaindb
EXPOSE 7400 7100
ENTRYPOINT ["keychaindb"]
CMD ["--help"]
