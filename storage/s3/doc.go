// Package s3 stores a continuous backup in Amazon S3 or a compatible service. Its [Store] is a cache.ObjectStore:
//
//	store, err := s3.New(s3.Config{Bucket: "bank", Prefix: "prod"})
//	if err != nil {
//		return err
//	}
//	defer store.Close()
//	c, err := cache.Open(cache.Options{Dir: "data", Archive: cache.ArchiveOptions{Store: store}})
//
// Package cache does not link this package or its SDK.
//
// The bucket must exist. Archiving needs the permissions s3:PutObject, s3:GetObject and s3:ListBucket, and pruning also needs
// s3:DeleteObject. Uploads carry a Content-MD5 header, which buckets with Object Lock require. They also carry
// If-None-Match if the bucket's policy demands it.
//
// # Credentials
//
// The first of these sources that is configured supplies the credentials. If it fails, the request fails. It is never sent
// anonymously or under the identity of a later source.
//
//  1. [Config.AccessKeyID] and [Config.SecretAccessKey].
//  2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.
//  3. The profile AWS_PROFILE, or "default", in AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE, which default to
//     ~/.aws/credentials and ~/.aws/config. Keys that change in these files take effect without a restart.
//     A profile may also use SSO, credential_process or role_arn.
//  4. A web identity token (EKS), the container's role (ECS, EKS Pod Identity), or the role of the EC2 instance unless
//     AWS_EC2_METADATA_DISABLED is true.
//
// Errors never contain credentials, and neither does a printed or logged [Config].
package s3
