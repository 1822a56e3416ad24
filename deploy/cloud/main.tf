# A cluster of rcon on AWS: hosts with Debian 12 that reach each other at the cluster's ports and by ping, and that nobody reaches from outside.
#
#   terraform init && terraform apply -var package_url=https://… -var package_sha256=…
#
# There is no SSH: `aws ssm start-session --target INSTANCE` gives a shell. Ports that containers publish want a rule of their own.

terraform {
  required_version = ">= 1.3"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0"
    }
  }
}

variable "region" {
  type    = string
  default = "eu-central-1"
}

variable "cluster" {
  description = "Name of the cluster, for its resources"
  type        = string
  default     = "rcon"
}

variable "hosts" {
  description = "How many hosts; the first three are managers"
  type        = number
  default     = 3
  validation {
    condition     = var.hosts >= 2
    error_message = "A cluster has two hosts at least."
  }
}

variable "instance_type" {
  type    = string
  default = "t3.small"
}

variable "package_url" {
  description = "Where the hosts get the Debian package that `./dev package` has made"
  type        = string
}

variable "package_sha256" {
  description = "What `sha256sum` says of it"
  type        = string
}

provider "aws" {
  region = var.region
}

data "aws_vpc" "default" {
  default = true
}

data "aws_subnets" "default" {
  filter {
    name   = "vpc-id"
    values = [data.aws_vpc.default.id]
  }
  filter {
    name   = "default-for-az"
    values = ["true"]
  }
}

data "aws_ami" "debian" {
  most_recent = true
  owners      = ["136693071363"] # Debian's own account
  filter {
    name   = "name"
    values = ["debian-12-amd64-*"]
  }
}

locals {
  subnet = sort(data.aws_subnets.default.ids)[0]
  ports = {
    cluster   = { protocol = "tcp", port = 2377 }
    plain     = { protocol = "udp", port = 4789 }
    wireguard = { protocol = "udp", port = 2377 }
    # WireGuard, in a cluster that was created before rcon 0.4.
    encrypted = { protocol = "udp", port = 51820 }
  }
  # Nodes measure the MTU of a path with echo requests.
  echo = {
    ping = { protocol = "icmp", type = 8, code = 0 }
  }
  parameters = "arn:aws:ssm:${var.region}:${data.aws_caller_identity.own.account_id}:parameter/rcon/${var.cluster}"
  # The first host writes both tokens. Every other host reads the one for its role.
  rights = {
    first   = { actions = ["ssm:PutParameter", "ssm:DeleteParameter"], key_action = "kms:Encrypt", token = "*" }
    manager = { actions = ["ssm:GetParameter"], key_action = "kms:Decrypt", token = "manager" }
    worker  = { actions = ["ssm:GetParameter"], key_action = "kms:Decrypt", token = "worker" }
  }
  roles = [for index in range(var.hosts - 1) : index < 2 ? "manager" : "worker"]
  common = {
    region         = var.region
    cluster        = var.cluster
    package_url    = var.package_url
    package_sha256 = var.package_sha256
  }
}

data "aws_caller_identity" "own" {}

resource "aws_security_group" "hosts" {
  name        = var.cluster
  description = "Hosts of the rcon cluster ${var.cluster}"
  vpc_id      = data.aws_vpc.default.id
}

# From host to host, and from nowhere else.
resource "aws_vpc_security_group_ingress_rule" "hosts" {
  for_each                     = merge(local.ports, local.echo)
  security_group_id            = aws_security_group.hosts.id
  referenced_security_group_id = aws_security_group.hosts.id
  ip_protocol                  = each.value.protocol
  from_port                    = try(each.value.port, each.value.type)
  to_port                      = try(each.value.port, each.value.code)
  description                  = each.key
}

# Packages, images, and the parameter store.
resource "aws_vpc_security_group_egress_rule" "world" {
  security_group_id = aws_security_group.hosts.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}

resource "aws_iam_role" "host" {
  for_each = local.rights
  name     = "${var.cluster}-${each.key}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

# Parameter Store's default key decrypts for everybody in the account who may read parameters. This one needs a permission of its own.
resource "aws_kms_key" "tokens" {
  description             = "Join tokens of the rcon cluster ${var.cluster}"
  deletion_window_in_days = 7
}

resource "aws_iam_role_policy" "tokens" {
  for_each = local.rights
  name     = "tokens"
  role     = aws_iam_role.host[each.key].name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = each.value.actions, Resource = "${local.parameters}/${each.value.token}" },
      {
        Effect    = "Allow"
        Action    = each.value.key_action
        Resource  = aws_kms_key.tokens.arn
        Condition = { StringLike = { "kms:EncryptionContext:PARAMETER_ARN" = "${local.parameters}/${each.value.token}" } }
      },
    ]
  })
}

# Only what Session Manager needs. AWS's managed policy for it would also let a host read every parameter of the account.
resource "aws_iam_role_policy" "shell" {
  for_each = aws_iam_role.host
  name     = "shell"
  role     = each.value.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect = "Allow"
      Action = [
        "ssm:UpdateInstanceInformation",
        "ssmmessages:CreateControlChannel",
        "ssmmessages:CreateDataChannel",
        "ssmmessages:OpenControlChannel",
        "ssmmessages:OpenDataChannel",
      ]
      Resource = "*"
    }]
  })
}

resource "aws_iam_instance_profile" "host" {
  for_each = aws_iam_role.host
  name     = each.value.name
  role     = each.value.name
}

resource "aws_instance" "first" {
  ami                         = data.aws_ami.debian.id
  instance_type               = var.instance_type
  subnet_id                   = local.subnet
  associate_public_ip_address = true
  vpc_security_group_ids      = [aws_security_group.hosts.id]
  iam_instance_profile        = aws_iam_instance_profile.host["first"].name
  user_data                   = templatefile("${path.module}/first.yaml", merge(local.common, { joining = var.hosts - 1, key = aws_kms_key.tokens.arn }))
  tags                        = { Name = "${var.cluster}-1" }
  depends_on                  = [aws_iam_role_policy.tokens]

  # One hop: containers do not get at the host's role.
  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  root_block_device {
    encrypted   = true
    volume_size = 20
  }
  lifecycle {
    # Newer images are for new hosts.
    ignore_changes = [ami, user_data]
  }
}

resource "aws_instance" "join" {
  count                       = var.hosts - 1
  ami                         = data.aws_ami.debian.id
  instance_type               = var.instance_type
  subnet_id                   = local.subnet
  associate_public_ip_address = true
  vpc_security_group_ids      = [aws_security_group.hosts.id]
  iam_instance_profile        = aws_iam_instance_profile.host[local.roles[count.index]].name
  user_data = templatefile("${path.module}/join.yaml", merge(local.common, {
    role  = local.roles[count.index]
    first = aws_instance.first.private_ip
  }))
  tags = { Name = "${var.cluster}-${count.index + 2}" }

  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  root_block_device {
    encrypted   = true
    volume_size = 20
  }
  lifecycle {
    ignore_changes = [ami, user_data]
  }
}

output "hosts" {
  value = { for host in concat([aws_instance.first], aws_instance.join) : host.tags.Name => { id = host.id, address = host.private_ip } }
}
