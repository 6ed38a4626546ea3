"""Creates credentials and stores values in moto, an AWS stand-in, with AWS's own library.

Called by tests/sources/cloud_stores.rs."""

import json
import sys
import urllib.request

import boto3

url, deed, *rest = sys.argv[1:]
client = lambda service: boto3.client(service, endpoint_url=url, region_name="eu-west-1")

if deed == "login":
    iam = client("iam")
    iam.create_user(UserName="wardroom")
    statement = {"Effect": "Allow", "Action": ["secretsmanager:*", "ssm:*"], "Resource": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.put_user_policy(UserName="wardroom", PolicyName="all", PolicyDocument=policy)
    key = iam.create_access_key(UserName="wardroom")["AccessKey"]
    # Make moto check every signature from now on.
    request = urllib.request.Request(f"{url}/moto-api/reset-auth", b"0", {"Content-Type": "text/plain"})
    urllib.request.urlopen(request).read()
    print(key["AccessKeyId"], key["SecretAccessKey"])
elif deed == "secret":
    name, value = rest
    try:
        client("secretsmanager").put_secret_value(SecretId=name, SecretString=value)
    except client("secretsmanager").exceptions.ResourceNotFoundException:
        client("secretsmanager").create_secret(Name=name, SecretString=value)
else:
    name, value = rest
    client("ssm").put_parameter(Name=name, Value=value, Type="SecureString", Overwrite=True)
